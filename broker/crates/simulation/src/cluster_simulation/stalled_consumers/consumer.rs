//! The consumers, and the records that they must get.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_protocol::record::split_batches;
use corelog_protocol::{ErrorCode, IsolationLevel, Offset};
use corelog_runtime::timeout;

use super::super::cluster::Cluster;
use super::super::consumers::{
    ConsumedTopic, ConsumerOptions, FetchParams, Mode, PartitionData, Transport,
};
use super::super::model::PartitionId;
use super::super::plan::Node;
use super::super::random::{draw, once_in, pause, pick};
use super::topic::NAME;
use super::{Event, Topic};

/// Enough for a window of one byte.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

/// What a consumer that never stalls has read before the event.
pub(super) struct Reference {
    pub(super) node: Node,
    options: ConsumerOptions,
    log_start: Offset,
    /// Each batch, after the offset that follows it.
    batches: BTreeMap<PartitionId, Vec<(Offset, Vec<u8>)>>,
}

impl Reference {
    pub(super) async fn read(topic: &Topic) -> Self {
        let consumed = ConsumedTopic {
            name: NAME,
            is_compacted: false,
        };
        let options = ConsumerOptions {
            topics: BTreeMap::from([(topic.partitions[0].0, consumed)]),
            max_delays: Vec::new(),
            check: Box::new(|_| ()),
        };
        let (node, params) = (topic.leader(), params(Mode::NativeFetch));
        let connected = Transport::connect(&topic.cluster, &options, node, params.mode);
        let (mut transport, mut batches) = (connected.await.unwrap(), BTreeMap::<_, Vec<_>>::new());
        for &id in &topic.partitions {
            let (mut offset, mut end) = (topic.log_start, i64::MAX);
            while offset.get() < end {
                transport.send(params, &[(id, offset)]).await.unwrap();
                let data = transport.receive().await.unwrap().remove(0);
                // A move between shards ends the reads that are under way.
                if data.error == ErrorCode::NotLeaderOrFollower && topic.cluster.plan.moves_shards {
                    continue;
                }
                assert_eq!(data.error, ErrorCode::None);
                end = data.high_watermark;
                for batch in split_batches(&data.batches).map(Result::unwrap) {
                    batch.verify_crc().unwrap();
                    offset = batch.next_offset();
                    batches
                        .entry(id)
                        .or_default()
                        .push((offset, batch.bytes().to_vec()));
                }
            }
        }
        Self {
            node,
            options,
            log_start: topic.log_start,
            batches,
        }
    }

    /// Whether `data` has the batches from `offset` on. Those that were appended later may follow.
    fn agrees_with(&self, data: &PartitionData, offset: Offset) -> bool {
        let expected = self.batches[&data.partition_id]
            .iter()
            .filter(|it| it.0 > offset);
        let mut pairs = split_batches(&data.batches).zip(expected);
        pairs.all(|(found, expected)| found.is_ok_and(|it| it.bytes() == expected.1))
    }

    fn end(&self, id: PartitionId) -> Offset {
        self.batches[&id].last().unwrap().0
    }
}

pub(super) struct StalledConsumer<'a> {
    cluster: &'a Cluster,
    reference: &'a Reference,
    transport: Transport<'a>,
    params: FetchParams,
    positions: Vec<(PartitionId, Offset)>,
    /// All have the same positions.
    pipelined_fetches: u64,
}

impl<'a> StalledConsumer<'a> {
    pub(super) async fn connect(cluster: &'a Cluster, reference: &'a Reference) -> Self {
        let mode = Mode::draw();
        let transport = Transport::connect(cluster, &reference.options, reference.node, mode);
        let position = |&id| (id, reference.log_start.max(Offset::new(pick(&[0, 0, 3]))));
        Self {
            cluster,
            reference,
            transport: transport.await.unwrap(),
            params: params(mode),
            positions: reference.batches.keys().map(position).collect(),
            pipelined_fetches: if mode == Mode::NativeFetch {
                draw(1..4)
            } else {
                1
            },
        }
    }

    /// Returns once the first response has begun.
    pub(super) async fn stall(&mut self) {
        for _ in 0..self.pipelined_fetches {
            self.transport
                .send(self.params, &self.positions)
                .await
                .unwrap();
        }
        self.transport.readable().await.unwrap();
    }

    /// Reads a little, perhaps stalls again, and reads the rest.
    pub(super) async fn resume(&mut self, event: Event) {
        while once_in(4) {
            let bytes = draw(1..pick(&[100, 100_000])) as usize;
            let _ = timeout(Duration::from_millis(20), self.transport.buffer(bytes)).await;
            pause(400..700).await;
        }
        let (cluster, mode) = (self.cluster, self.params.mode);
        match timeout(RESPONSE_TIMEOUT, self.read_rest(event)).await {
            Ok(Some(())) => cluster.model().count(mode.counted_as()),
            Ok(None) if !event.keeps_records() => cluster.model().count("connections closed"),
            Ok(None) => cluster.fail(format!("{event:?} disconnects a consumer: {mode:?}")),
            Err(_) => cluster.fail(format!("a response hangs after {event:?}: {mode:?}")),
        }
    }

    /// Returns `None` if the connection closes.
    async fn read_rest(&mut self, event: Event) -> Option<()> {
        let is_subscribed = self.params.mode == Mode::Subscription;
        for responses in 1.. {
            for data in self.transport.receive().await? {
                // Later responses may have been read after the event.
                self.check(
                    &data,
                    responses == 1 || !matches!(event, Event::Truncation | Event::Compaction),
                );
                if is_subscribed && data.error != ErrorCode::None {
                    return Some(());
                }
            }
            let has_all = self
                .positions
                .iter()
                .all(|&(id, it)| it >= self.reference.end(id));
            if has_all || (!is_subscribed && responses == self.pipelined_fetches) {
                break;
            }
            if is_subscribed {
                self.transport.send(self.params, &self.positions).await?;
            }
        }
        Some(())
    }

    fn check(&mut self, data: &PartitionData, must_agree: bool) {
        let mut positions = self.positions.iter_mut();
        let (_, offset) = positions.find(|it| it.0 == data.partition_id).unwrap();
        let is_intact =
            split_batches(&data.batches).all(|it| it.is_ok_and(|it| it.verify_crc().is_ok()));
        if !is_intact || (must_agree && !self.reference.agrees_with(data, *offset)) {
            let mode = self.params.mode;
            self.cluster.fail(format!(
                "a consumer gets other bytes from offset {offset}: {mode:?}"
            ));
        }
        if self.params.mode == Mode::Subscription
            && let Some(Ok(last)) = split_batches(&data.batches).last()
        {
            *offset = last.next_offset();
        }
    }
}

fn params(mode: Mode) -> FetchParams {
    FetchParams {
        mode,
        isolation: pick(&[
            IsolationLevel::ReadCommitted,
            IsolationLevel::ReadUncommitted,
        ]),
        min_bytes: 1,
        max_bytes: 50 << 20,
        partition_max_bytes: pick(&[100_000, 1 << 20]),
        max_wait_ms: 5_000,
    }
}
