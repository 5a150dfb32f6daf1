//! Stands in until partitions enlist.
use crate::partition::*;
pub(in crate::shard) trait Awaited {
    fn is_enlisted(&self, _: Identity) -> bool {
        false
    }
    fn produce_as_coordinator(&self, _: ProduceCommand) -> SubmittedProduce {
        unreachable!()
    }
    fn end_transaction(&self, _: Marker) -> SubmittedProduce {
        unreachable!()
    }
    async fn enlist(
        &self,
        _: crate::log::TopicPartition,
        _: Identity,
        _: Sender,
    ) -> Result<(), Refusal> {
        Ok(())
    }
}
impl Awaited for Partition {}
impl Awaited for crate::shard::state::ShardState {}
