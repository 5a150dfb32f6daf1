//! Reads and writes the compacted topic in which the copiers keep their [`State`].

use std::cell::{Ref, RefCell};

use anyhow::Context;
use corelog_client::{
    Admin, AdminError, ErrorCode, IsolationLevel, NewTopic, Offset, OffsetQuery, PartitionIndex,
    Producer, ProducerRecord, TopicPartition,
};
use corelog_protocol::record::Record;
use futures_util::future::LocalBoxFuture;

use super::offsets::SourceTopics;
use super::records::SourceReader;
use super::source::Source;
use super::source::topics::OffsetSpec;
use super::state::{Change, State};
use crate::args::Global;

pub(crate) const STATE_TOPIC: &str = "__corelog_mirror";

/// Segments are small, because `status` reads all that is not compacted yet.
const SETTINGS: [(&str, &str); 7] = [
    ("cleanup.policy", "compact"),
    ("durability", "sync"),
    ("unclean.leader.election.enable", "false"),
    ("segment.bytes", "4194304"),
    ("max.message.bytes", "4194304"),
    ("min.compaction.lag.ms", "0"),
    ("delete.retention.ms", "86400000"),
];
const FETCH_BYTES: u32 = 1 << 20;

/// A view of the state topic that can be written.
pub struct StateTopic {
    admin: Admin,
    producer: Producer,
    state: RefCell<State>,
}

impl StateTopic {
    pub async fn connect(admin: &Admin, global: &Global) -> anyhow::Result<Self> {
        let config = global.config(&[("linger.ms", "0".to_owned())]);
        Ok(Self {
            admin: admin.clone(),
            producer: Producer::new(&config.set("acks", "all")).await?,
            state: RefCell::default(),
        })
    }

    pub fn get(&self) -> Ref<'_, State> {
        self.state.borrow()
    }

    /// Reads what other copiers have written. Creates the topic if it is missing.
    pub async fn refresh(&self) -> anyhow::Result<()> {
        if read(&self.admin, &self.state).await? {
            return Ok(());
        }
        let topic = NewTopic {
            name: STATE_TOPIC.to_owned(),
            partitions: Some(1),
            replication_factor: None,
            configs: SETTINGS.map(|it| (it.0.to_owned(), it.1.to_owned())).into(),
        };
        match self.admin.create_topics(&[topic]).await?.remove(0) {
            Ok(_) => Ok(()),
            Err(AdminError::Topic {
                code: ErrorCode::TopicAlreadyExists,
                ..
            }) => read(&self.admin, &self.state).await.map(drop),
            Err(error) => Err(error).context("cannot create the copier's state topic"),
        }
    }

    /// Returns once the changes are durable. After an error, some of them may be.
    pub fn write(&self, changes: Vec<Change>) -> LocalBoxFuture<'_, anyhow::Result<()>> {
        const FAILED: &str = "cannot write the copier's state topic";
        Box::pin(async move {
            let mut deliveries = Vec::with_capacity(changes.len());
            for change in &changes {
                let mut record = ProducerRecord::to(STATE_TOPIC).partition(PartitionIndex::ZERO);
                (record.key, record.value) = (Some(&change.key[..]), change.value.as_deref());
                deliveries.push(self.producer.send(record).await.context(FAILED)?);
            }
            for (delivery, change) in deliveries.into_iter().zip(&changes) {
                delivery.await.context(FAILED)?;
                self.state
                    .borrow_mut()
                    .apply(&change.key, change.value.as_deref());
            }
            Ok(())
        })
    }
}

/// Brings `state` up to the topic's end. Returns whether the topic exists. Calls may overlap.
pub(super) fn read<'a>(
    admin: &'a Admin,
    state: &'a RefCell<State>,
) -> LocalBoxFuture<'a, anyhow::Result<bool>> {
    Box::pin(async move {
        read_to_end(admin, state)
            .await
            .context("cannot read the copier's state topic")
    })
}

async fn read_to_end(admin: &Admin, state: &RefCell<State>) -> anyhow::Result<bool> {
    let topic = match admin.describe_topics(&[STATE_TOPIC]).await?.remove(0) {
        Err(AdminError::Topic {
            code: ErrorCode::UnknownTopicOrPartition,
            ..
        }) => {
            state.take();
            return Ok(false);
        }
        described => described?,
    };
    if state.borrow().position.0 != topic.id {
        let position = (topic.id, Offset::ZERO);
        state.replace(State {
            position,
            ..State::default()
        });
    }
    let start = topic
        .partitions
        .first()
        .map(|it| it.log_start_offset)
        .unwrap_or_default();
    // A deposed leader describes its partitions, but does not answer this.
    let partition = TopicPartition::new(STATE_TOPIC, PartitionIndex::ZERO);
    let ends = admin
        .list_offsets(&[(partition.clone(), OffsetQuery::Latest)])
        .await?;
    let end = ends[&partition].context("it has no end")?.offset;
    loop {
        let position = state.borrow().position;
        let offset = position.1.max(start);
        if offset >= end {
            return Ok(true);
        }
        let isolation = IsolationLevel::ReadUncommitted;
        let fetched = admin
            .fetch_batches(&partition, offset, FETCH_BYTES, isolation)
            .await?;
        let mut state = state.borrow_mut();
        if state.position == position {
            for batch in &fetched.batches {
                batch.for_each_record(|it| state.apply(it.key.unwrap_or_default(), it.value))?;
            }
            state.position.1 = fetched.next_offset;
        }
    }
}

/// The state of the source's own mirrors, if the source is Corelog and has any.
pub async fn read_at_source(source: &Source) -> anyhow::Result<Option<State>> {
    let read = Box::pin(read_all_at_source(source)).await;
    read.context("cannot read the source's `__corelog_mirror`, on which its user needs Read")
}

async fn read_all_at_source(source: &Source) -> anyhow::Result<Option<State>> {
    let topics = &SourceTopics::new(source.metadata(Some(&[STATE_TOPIC])).await?);
    if topics
        .0
        .values()
        .all(|it| it.error == Some(ErrorCode::UnknownTopicOrPartition))
    {
        return Ok(None);
    }
    let partitions = [TopicPartition::new(STATE_TOPIC, PartitionIndex::ZERO)];
    let offset = async |spec| {
        let listed = topics.offsets(source, &partitions, spec).await;
        listed[&partitions[0]].clone().map_err(anyhow::Error::msg)
    };
    let (mut next, end) = (
        offset(OffsetSpec::Earliest).await?,
        offset(OffsetSpec::Latest).await?,
    );
    let (reader, mut state) = (
        SourceReader::new(source, topics, &partitions[0])?,
        State::default(),
    );
    while next < end {
        let apply = &mut |it: &Record<'_>| state.apply(it.key.unwrap_or_default(), it.value);
        next = reader.read(next, FETCH_BYTES, apply).await?;
    }
    Ok(Some(state))
}
