//! The metadata quorum: replicates the metadata log with Raft. Only this module uses openraft
//! (`broker/docs/decisions/0023-the-quorum-runs-on-openraft.md`); `broker/docs/replication.md` describes
//! its behaviour. It runs on the metadata thread.
//!
//! | module | purpose |
//! |---|---|
//! | `engine` | openraft's async runtime |
//! | `log`, `machine` | openraft's log storage and state machine |
//! | `links`, `handlers` | outgoing and incoming RPCs |
//! | `changes`, `members` | the leader's proposals, and the membership rules |
//! | `liveness`, `elections` | the lease, heartbeats and elections |
//! | `maintenance` | background tasks |
//! | `restart` | protection against a voter whose disk was rolled back |
//!
//! Invariants: a term has at most one leader; an image is published only once its commit is durable
//! on this node; no call waits for an unreachable majority.
//!
//! Out of scope: the meaning of records, node addresses, and how an empty node finds its cluster.

mod api;
mod calls;
mod changes;
mod disk;
mod elections;
mod engine;
mod handlers;
mod links;
mod liveness;
mod log;
mod machine;
mod maintenance;
mod members;
mod node;
mod restart;
#[cfg(test)]
mod tests;
mod types;

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_collections::InsertAll;
use corelog_config::ByteSize;
use corelog_metadata::{DirectoryId, MetadataImage, MetadataRecord};
use corelog_peer::{Call, Peers, Reply, Request};
use corelog_protocol::BrokerId;
use corelog_runtime::Task;

pub(crate) use self::api::{MemberState, MembersError, ProposeError, QuorumStatus, Role};
use self::calls::{RequestVote, RpcError};
use self::liveness::LEASE;
pub(crate) use self::members::RequiredVoters;
use self::node::Node;
use super::store::{EntryId, Member, Members, MetadataError, MetadataStore, RaftNodeId};

/// The metadata is small, and corruption there affects the whole node.
const SCRUB_INTERVAL_MAX: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Clone, Debug)]
pub(crate) struct QuorumOptions {
    /// Bytes of recent entries cached for lagging members. A member that lags further is sent a
    /// snapshot.
    pub(crate) kept_bytes: usize,
    /// How long a restarted voter waits for unreachable voters. Zero for a new node, which has no
    /// votes to forget.
    pub(crate) restart_timeout: Duration,
}

impl QuorumOptions {
    /// Caches a fifth of the snapshot interval, capped at the default.
    pub(crate) fn for_snapshot_interval(interval: ByteSize) -> Self {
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

/// A shared handle to this node's Raft instance.
#[derive(Clone)]
pub(crate) struct Quorum {
    node: Rc<Node>,
    _maintenance: Rc<[Task<()>; 3]>,
}

impl Quorum {
    /// A sole voter is the leader when this returns.
    pub(crate) async fn start(
        store: MetadataStore,
        peers: Rc<Peers>,
        options: QuorumOptions,
    ) -> Result<Self, MetadataError> {
        let node = Rc::new(Node::start(store, Rc::clone(&peers), options.restart_timeout).await?);
        let maintenance = [
            corelog_runtime::spawn(maintenance::watch(Rc::clone(&node), options.kept_bytes)),
            corelog_runtime::spawn(maintenance::reconcile_members(Rc::clone(&node))),
            corelog_runtime::spawn(restart::run(Rc::clone(&node), peers)),
        ];
        let is_ready = || {
            let others_vote = node
                .report()
                .membership_config
                .voter_ids()
                .any(|it| it != node.number);
            others_vote
                || node.machine.published().members.sole_voter() != Some(node.number)
                || matches!(node.role(), Role::Leader { .. })
        };
        let write_error = node.until(|| match node.disk.write_error() {
            None => is_ready().then_some(None),
            write_error => Some(write_error),
        });
        let write_error = write_error.await;
        let quorum = Self {
            node,
            _maintenance: Rc::new(maintenance),
        };
        match write_error {
            Some(error) => quorum.close().await.and(Err(error)),
            None => Ok(quorum),
        }
    }

    /// Checks this node's files once per `interval`, and at least daily, until the store has stopped.
    pub(crate) async fn scrub(self, interval: Duration) {
        loop {
            corelog_runtime::sleep(interval.min(SCRUB_INTERVAL_MAX)).await;
            if self.node.disk.scrub().await.is_err() {
                return;
            }
        }
    }

    pub(crate) fn node(&self) -> RaftNodeId {
        self.node.number
    }

    pub(crate) fn role(&self) -> Role {
        self.node.role()
    }

    /// The latest image that is committed and would survive a restart of this node.
    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        Arc::clone(&self.node.machine.published().image)
    }

    /// The last entry applied to the image.
    pub(crate) fn committed(&self) -> Option<EntryId> {
        self.node.machine.published().id
    }

    /// An upper bound on the indexes that this node has acknowledged.
    pub(crate) fn last_index(&self) -> u64 {
        let held = self.node.last().map_or(0, |id| id.index);
        held.max(self.node.restart.forgotten_index())
    }

    /// Whether this is a restarted voter that does not participate until more voters have
    /// responded.
    pub(crate) fn awaits_voters(&self) -> bool {
        self.node.awaits_voters()
    }

    /// The membership as of the image. Empty on a new node that has received nothing yet.
    pub(crate) fn members(&self) -> Members {
        self.node.machine.published().members.clone()
    }

    /// The directory id of a member, as of the image.
    pub(crate) fn directory_of(&self, node: RaftNodeId) -> Option<DirectoryId> {
        let state = self.node.machine.published();
        state.members.nodes.get(&node).map(|it| it.directory)
    }

    pub(crate) fn describe(&self) -> QuorumStatus {
        self.node.describe()
    }

    /// Extends a timeout that covers an election or a change on fast disks.
    pub(crate) fn allow_for_disks(&self, timeout: Duration) -> Duration {
        self.node.disk.allow_for(timeout)
    }

    /// How long this node's last fsyncs took; zero on a fast disk.
    pub(crate) fn fsync_time(&self) -> Duration {
        self.node.disk.fsync_time()
    }

    /// Like [`Quorum::fsync_time`], but the operation in flight counts too.
    pub(crate) fn disk_wait(&self) -> Duration {
        self.node.disk.wait()
    }

    /// Reports the other voters' usual wait for their disks, and whether any other node's is slow.
    pub(crate) fn set_peer_disks(&self, voters_wait: Duration, is_any_slow: bool) {
        self.node.disk.set_peers(voters_wait, is_any_slow);
    }

    /// Subscribes to future changes of the role, image and membership.
    pub(crate) fn watch(&self) -> Watch {
        Watch {
            seen: WatchedState::of(&self.node),
            node: Rc::clone(&self.node),
        }
    }

    /// Commits `records` as one entry and returns the resulting image. They were computed in `term`
    /// from the image at offset `after`; fails with `NotLeader` if either is stale. Cancel safe.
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

    /// Adds a node with an empty log as a learner. A retry returns the same number, until the node
    /// has acknowledged entries.
    ///
    /// Each node asks for a vote by its own view of the others, so it gets none beyond `voters_max`.
    pub(crate) async fn admit(
        &self,
        mut member: Member,
        voters_max: usize,
    ) -> Result<RaftNodeId, MembersError> {
        let admit = move |members: &_, progress: &_| {
            member.wants_vote &= members::votes_wanted(members) < voters_max;
            members::admit(members, progress, member)
        };
        self.node.change_members(admit).await
    }

    /// The members that respond to this leader, and have nearly all of its log.
    pub(crate) fn caught_up_brokers(&self) -> BTreeSet<BrokerId> {
        let (members, progress) = (self.members(), self.node.progress());
        let caught_up = progress
            .caught_up
            .iter()
            .filter_map(|it| members.nodes.get(it));
        caught_up.map(|it| it.broker).insert_all()
    }

    /// Moves a vote, and returns whether it did when the change is complete.
    pub(crate) async fn replace_voter(
        &self,
        from: BrokerId,
        to: BrokerId,
        required: RequiredVoters,
    ) -> Result<bool, MembersError> {
        let replace = |members: &_, progress: &_| {
            let next = members::replace_voter(members, progress, from, to, required)?;
            Ok((next.is_some(), next))
        };
        self.node.refresh_liveness().await;
        self.node.change_members(replace).await
    }

    /// Adds or removes a voter, and returns when the change is complete.
    pub(crate) async fn set_wants_vote(
        &self,
        broker: BrokerId,
        wants_vote: bool,
    ) -> Result<(), MembersError> {
        let set = |members: &_, progress: &_| {
            Ok((
                (),
                members::set_wants_vote(members, progress, broker, wants_vote)?,
            ))
        };
        self.node.refresh_liveness().await;
        self.node.change_members(set).await
    }

    /// Removes a learner permanently; a voter is rejected. Does nothing if it is not a member, or
    /// if its broker has a newer disk.
    pub(crate) async fn remove_member(&self, member: Member) -> Result<(), MembersError> {
        let remove_member = |members: &_, progress: &_| {
            Ok(((), members::remove_member(members, progress, member)?))
        };
        self.node.change_members(remove_member).await
    }

    /// Reports that a broker's process has exited. If it was the leader, an election starts at
    /// once.
    pub(crate) async fn record_exit(&self, broker: BrokerId) {
        self.node.replace(broker).await;
    }

    /// Transfers leadership. Returns false if this node is not the leader, or no other voter has
    /// caught up.
    pub(crate) async fn resign(&self) -> bool {
        match self.node.role() {
            Role::Leader { term } => self.node.transfer_leadership(term).await,
            Role::Follower(_) => false,
        }
    }

    /// Whether calls of this kind are for [`Quorum::respond`].
    pub(crate) fn handles(kind: u16) -> bool {
        (1..20).contains(&kind)
    }

    /// Whether a call of this kind is for [`Quorum::respond_without_log`].
    pub(crate) fn is_election(kind: u16) -> bool {
        kind == RequestVote::KIND
    }

    /// Handles a vote request on a node that waits to join, so that restarted voters need not wait
    /// for it.
    pub(crate) async fn respond_without_log(request: Request) -> Reply {
        let reject = async |_| Err(RpcError::OtherNode(RaftNodeId::NONE));
        request.answer::<RequestVote>(reject).await
    }

    /// Handles a Raft RPC. Not cancel safe.
    pub(crate) async fn respond(&self, request: Request) -> Reply {
        Box::pin(self.node.respond(request)).await
    }

    /// Resolves when an error has stopped this node's quorum. The last image stays published.
    pub(crate) async fn failed(&self) -> MetadataError {
        self.node.until(|| self.node.disk.failure()).await
    }

    /// Whether it [failed](Self::failed) because a file or directory disappeared.
    pub(crate) fn has_lost_files(&self) -> bool {
        self.node.disk.has_lost_files.get()
    }

    /// A leader transfers leadership first, so keep serving RPCs until this returns.
    pub(crate) async fn close(&self) -> Result<(), MetadataError> {
        let node = &self.node;
        if node.is_closing.replace(true) {
            return Ok(());
        }
        if let Role::Leader { term } = node.role() {
            let transfer = async {
                if node.transfer_leadership(term).await {
                    let has_followers = || matches!(node.role(), Role::Follower(Some(_)));
                    node.until(|| has_followers().then_some(())).await;
                }
            };
            // On a timeout, the voters hold a normal election.
            let _ = corelog_runtime::timeout(node.disk.allow_for(LEASE), transfer).await;
        }
        node.disk.begin_closing();
        let Ok(()) = node.raft.shutdown().await;
        node.disk.close().await
    }
}

/// A subscription to changes of the role, image and membership.
pub(crate) struct Watch {
    node: Rc<Node>,
    seen: WatchedState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct WatchedState {
    role: Role,
    offset: i64,
    members_id: Option<EntryId>,
}

impl Watch {
    /// Waits for a change since the previous call. Cancel safe.
    pub(crate) async fn changed(&mut self) {
        let change = || Some(WatchedState::of(&self.node)).filter(|now| *now != self.seen);
        self.seen = self.node.until(change).await;
    }
}

impl WatchedState {
    fn of(node: &Node) -> Self {
        let state = node.machine.published();
        Self {
            role: node.role(),
            offset: state.image.offset,
            members_id: state.members_id,
        }
    }
}
