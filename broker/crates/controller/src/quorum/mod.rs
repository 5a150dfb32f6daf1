//! The metadata quorum: the nodes agree on one log of entries, by Raft. The only place that names openraft
//! (`broker/docs/decisions/0023-the-quorum-runs-on-openraft.md`); `broker/docs/quorum.md` tells how it behaves.
//!
//! `engine` runs openraft on our `runtime`, `log` and `machine` on the store, `links` and `answers` on `peer`.
//! `changes` is what a leader writes, `members` decides who votes, `keeper` acts unasked, `restart` holds a voter
//! back whose disk may have gone back. All of it lives on the metadata thread.
//!
//! Invariants: a term has one leader; an image is shown only when it is committed, and this node's disk says so;
//! no call waits for a majority that is not there.
//!
//! Ignored on purpose: what records mean, addresses, and how a node with an empty folder finds its cluster.

mod answers;
mod calls;
mod changes;
mod disk;
mod engine;
mod keeper;
mod links;
mod log;
mod machine;
mod members;
mod node;
mod restart;
mod terms;
#[cfg(test)]
mod tests;
mod types;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_config::ByteSize;
use corelog_metadata::{MetadataImage, MetadataRecord};
use corelog_peer::{Call, Peers, Reply, Request};
use corelog_protocol::BrokerId;
use corelog_runtime::Task;

use self::calls::{AskVote, Refusal};
use self::node::{LEASE, Node};
pub(crate) use self::terms::{Description, MemberState, MembersError, ProposeError, Role};
use super::store::{EntryId, Member, Members, MetadataError, MetadataStore, NodeNumber};

#[derive(Clone, Debug)]
pub(crate) struct QuorumOptions {
    /// So much of the newest entries stays in memory for members that lag. One that lacks more is sent a
    /// snapshot.
    pub(crate) kept_bytes: usize,
    /// How long a voter that starts waits for absent ones. Zero for a node that has never promised anything.
    pub(crate) restart_timeout: Duration,
}

impl QuorumOptions {
    /// A fifth of what the log holds before a snapshot replaces it, and no more than by default.
    pub(crate) fn beside_snapshots_every(interval: ByteSize) -> Self {
        let kept_bytes = (interval.as_usize() / 5).min(Self::default().kept_bytes);
        Self {
            kept_bytes,
            ..Self::default()
        }
    }
}

impl Default for QuorumOptions {
    fn default() -> Self {
        Self {
            kept_bytes: 4 << 20,
            restart_timeout: Duration::ZERO,
        }
    }
}

/// This node's part in the quorum. A clone is the same.
#[derive(Clone)]
pub(crate) struct Quorum {
    node: Rc<Node>,
    _keeper: Rc<[Task<()>; 3]>,
}

impl Quorum {
    /// The only voter leads when this returns; if it is the only member too, without a write.
    pub(crate) async fn start(
        store: MetadataStore,
        peers: Rc<Peers>,
        options: QuorumOptions,
    ) -> Result<Self, MetadataError> {
        let node = Rc::new(Node::start(store, Rc::clone(&peers), options.restart_timeout).await?);
        let keeper = [
            corelog_runtime::spawn(keeper::watch(Rc::clone(&node), options.kept_bytes)),
            corelog_runtime::spawn(keeper::tend_members(Rc::clone(&node))),
            corelog_runtime::spawn(restart::run(Rc::clone(&node), peers)),
        ];
        let is_ready = || {
            let others_vote = node
                .report()
                .membership_config
                .voter_ids()
                .any(|it| it != node.number);
            others_vote
                || node.machine.shown().members.sole_voter() != Some(node.number)
                || matches!(node.role(), Role::Leads { .. })
        };
        let obstacle = node.until(|| match node.disk.obstacle() {
            None => is_ready().then_some(None),
            obstacle => Some(obstacle),
        });
        let obstacle = obstacle.await;
        let quorum = Self {
            node,
            _keeper: Rc::new(keeper),
        };
        match obstacle {
            Some(error) => quorum.close().await.and(Err(error)),
            None => Ok(quorum),
        }
    }

    pub(crate) fn node(&self) -> NodeNumber {
        self.node.number
    }

    pub(crate) fn role(&self) -> Role {
        self.node.role()
    }

    /// Committed, flushed here, and what a start would find.
    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        Arc::clone(&self.node.machine.shown().image)
    }

    /// The last entry that the image holds.
    pub(crate) fn committed(&self) -> Option<EntryId> {
        self.node.machine.shown().id
    }

    /// No entry beyond this index was committed with this node's help.
    pub(crate) fn last_index(&self) -> u64 {
        let held = self.node.last().map_or(0, |id| id.index);
        held.max(self.node.restart.forgotten_index())
    }

    /// This node is a voter that has started, and takes no part until more of the others have answered it.
    pub(crate) fn awaits_voters(&self) -> bool {
        self.node.awaits_voters()
    }

    /// As of the image; none on a node that has joined and was sent nothing yet.
    pub(crate) fn members(&self) -> Members {
        self.node.machine.shown().members.clone()
    }

    pub(crate) fn describe(&self) -> Description {
        self.node.describe()
    }

    /// Has seen role, image and members as they are now.
    pub(crate) fn watch(&self) -> Watch {
        Watch {
            seen: Seen::of(&self.node),
            node: Rc::clone(&self.node),
        }
    }

    /// Commits records as one entry, and returns the image that ends with them. They were decided in `term`, on
    /// the image at the offset `after`; if either is over, the error is `NotLeader`. Cancel safe.
    pub(crate) async fn propose(
        &self,
        term: u64,
        after: i64,
        records: &[MetadataRecord],
    ) -> Result<Arc<MetadataImage>, ProposeError> {
        self.node.propose(term, after, records).await
    }

    /// Asks a majority whether this node still leads `term`.
    pub(crate) async fn confirm(&self, term: u64) -> Result<(), ProposeError> {
        self.node.confirm(term).await
    }

    /// Makes a node with an empty folder a learner. Asked again before that has begun, it gives the same number.
    pub(crate) async fn admit(&self, member: Member) -> Result<NodeNumber, MembersError> {
        let admit = |members: &_, sight: &_| members::admit(members, sight, member);
        self.node.change_members(admit).await
    }

    /// Returns when the broker votes, or votes no more.
    pub(crate) async fn set_wants_vote(
        &self,
        broker: BrokerId,
        wants_vote: bool,
    ) -> Result<(), MembersError> {
        let set = |members: &_, sight: &_| {
            Ok((
                (),
                members::set_wants_vote(members, sight, broker, wants_vote)?,
            ))
        };
        self.node.take_attendance().await;
        self.node.change_members(set).await
    }

    /// Removes a learner for good. One that is no member, or whose broker has another disk by now, is no error;
    /// a voter is refused.
    pub(crate) async fn expel(&self, member: Member) -> Result<(), MembersError> {
        let expel = |members: &_, sight: &_| Ok(((), members::expel(members, sight, member)?));
        self.node.change_members(expel).await
    }

    /// That broker's process has ended. If it led, an election is begun at once.
    pub(crate) async fn note_gone(&self, broker: BrokerId) {
        self.node.replace(broker).await;
    }

    /// Has another voter lead. False if this node does not lead, or no other has caught up.
    pub(crate) async fn resign(&self) -> bool {
        match self.node.role() {
            Role::Leads { term } => self.node.hand_over(term).await,
            Role::Follows(_) => false,
        }
    }

    /// Whether calls of this kind are for [`Quorum::answer`].
    pub(crate) fn answers(kind: u16) -> bool {
        (1..20).contains(&kind)
    }

    /// Whether a call of this kind is for [`Quorum::answer_without_log`].
    pub(crate) fn is_election(kind: u16) -> bool {
        kind == AskVote::KIND
    }

    /// For a node that waits to join: voters that have started need not wait for what it cannot tell them.
    pub(crate) async fn answer_without_log(request: Request) -> Reply {
        let refuse = async |_| Err(Refusal::OtherNode(NodeNumber::NONE));
        request.answer::<AskVote>(refuse).await
    }

    /// Must run to its end.
    pub(crate) async fn answer(&self, request: Request) -> Reply {
        Box::pin(self.node.answer(request)).await
    }

    /// Returns when this node has left the quorum because of an error. Its last image is still shown.
    pub(crate) async fn failed(&self) -> MetadataError {
        self.node.until(|| self.node.disk.failure()).await
    }

    /// It has [failed](Self::failed) because a file or a folder has disappeared.
    pub(crate) fn has_lost_files(&self) -> bool {
        self.node.disk.has_lost_files.get()
    }

    /// A leader hands over first, so calls should be answered until this returns.
    pub(crate) async fn close(&self) -> Result<(), MetadataError> {
        let node = &self.node;
        if node.is_closing.replace(true) {
            return Ok(());
        }
        if let Role::Leads { term } = node.role() {
            let handing_over = async {
                if node.hand_over(term).await {
                    let is_followed = || matches!(node.role(), Role::Follows(Some(_)));
                    node.until(|| is_followed().then_some(())).await;
                }
            };
            // Else the voters elect a leader when they miss this one.
            let _ = corelog_runtime::timeout(LEASE, handing_over).await;
        }
        node.disk.begin_closing();
        let Ok(()) = node.raft.shutdown().await;
        node.disk.close().await
    }
}

/// Tells of changes of role, image or members.
pub(crate) struct Watch {
    node: Rc<Node>,
    seen: Seen,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Seen {
    role: Role,
    offset: i64,
    members_id: Option<EntryId>,
}

impl Watch {
    /// Returns when one of them is not as it was when this last returned. Cancel safe.
    pub(crate) async fn changed(&mut self) {
        let news = || Some(Seen::of(&self.node)).filter(|now| *now != self.seen);
        self.seen = self.node.until(news).await;
    }
}

impl Seen {
    fn of(node: &Node) -> Self {
        let state = node.machine.shown();
        Self {
            role: node.role(),
            offset: state.image.offset,
            members_id: state.members_id,
        }
    }
}
