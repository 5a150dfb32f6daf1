//! The façade; its bodies follow.

mod terms;

pub(crate) use terms::{Description, MemberState, MembersError, ProposeError, Role};

#[derive(Clone, Debug)]
pub(crate) struct QuorumOptions {
    /// This node's `broker.id`.
    pub(crate) broker: BrokerId,
}

#[derive(Clone)]
pub(crate) struct Quorum(Rc<Inner>);

impl Quorum {
    /// The only voter leads when this returns.
    pub(crate) async fn start(store: MetadataStore, peers: Rc<Peers>, options: QuorumOptions) -> Result<Self, MetadataError>;
    pub(crate) fn node(&self) -> NodeNumber;
    pub(crate) fn role(&self) -> Role;
    pub(crate) fn image(&self) -> Arc<MetadataImage>;
    /// The last entry that the image holds.
    pub(crate) fn committed(&self) -> Option<EntryId>;
    /// As of the image; empty on a node that has joined and heard nothing yet.
    pub(crate) fn members(&self) -> Rc<Members>;
    /// `watch.changed().await` (cancel safe) returns when role, image or members changed since the last time.
    pub(crate) fn watch(&self) -> Watch;
    /// `after`: the offset of the image on which the records were decided. Another term or offset: NotLeader.
    pub(crate) async fn propose(&self, term: u64, after: i64, records: &[MetadataRecord]) -> Result<Arc<MetadataImage>, ProposeError>;
    pub(crate) async fn confirm(&self, term: u64) -> Result<(), ProposeError>;
    pub(crate) fn describe(&self) -> Description;
    pub(crate) async fn admit(&self, member: Member) -> Result<NodeNumber, MembersError>;
    pub(crate) async fn set_wants_vote(&self, broker: BrokerId, wants_vote: bool) -> Result<(), MembersError>;
    /// Ok for a broker that is no member; refused for a voter.
    pub(crate) async fn expel(&self, broker: BrokerId) -> Result<(), MembersError>;
    /// Kinds 1 to 19.
    pub(crate) fn answers(kind: u16) -> bool;
    pub(crate) async fn answer(&self, request: Request) -> Reply;
    /// Returns when the quorum has stopped for good on this node, with the cause.
    pub(crate) async fn failed(&self) -> MetadataError;
    pub(crate) async fn close(&self) -> Result<(), MetadataError>;
}
