//! Test fixture: the metadata of a cluster at feature level 2 or 3 with a topic `t`, and helpers
//! that run commands on it.

use corelog_metadata::command::{
    Drained, Elected, Election, IsrProposal, NamedPartition, PartitionEpochs, Reassigned,
    Reassignment, ReplicaLogInfo,
};
use corelog_metadata::{
    COMPARISON_LEVEL, DirectoryId, Incarnation, LogSummary, PreviousShutdown, REPLICATION_LEVEL,
    ShutdownKind,
};
use corelog_protocol::{Offset, PartitionIndex};

use super::brokers::started;
use super::*;
use crate::decide::brokers::{RegistrationError, fence, register, unfence};

#[derive(Clone)]
pub(super) struct Fixture {
    pub image: MetadataImage,
    pub loads: PlacerInputs,
}

pub(super) fn id(broker: i32) -> BrokerId {
    BrokerId::new(broker)
}

pub(super) fn ids(brokers: &[i32]) -> Vec<BrokerId> {
    brokers.iter().copied().map(id).collect()
}

/// The only partition of `t`.
pub(super) fn t0() -> NamedPartition {
    NamedPartition {
        topic: "t".to_owned(),
        partition: PartitionIndex::ZERO,
    }
}

/// A log from offset 0 to `end`, with these leader epochs and their start offsets.
pub(super) fn log(epochs: &[(i32, i64)], end: i64) -> LogSummary {
    let entry = |(epoch, start): &(i32, i64)| (LeaderEpoch::new(*epoch), Offset::new(*start));
    let epochs: Vec<_> = epochs.iter().map(entry).collect();
    LogSummary::new(Offset::ZERO, Offset::new(end), &epochs)
}

impl Fixture {
    pub(super) fn at_level(mut self, level: u16) -> Self {
        self.apply(&[MetadataRecord::FeatureLevelRaised { level }]);
        self
    }

    /// At feature level 3.
    pub(super) fn comparing(self) -> Self {
        self.at_level(COMPARISON_LEVEL)
    }

    pub(super) fn report(&mut self, broker: i32, log: Option<LogSummary>) {
        let seen = self.seen();
        self.run(&Command::ReportLogs {
            broker: id(broker),
            incarnation: self.image.brokers[&id(broker)].incarnation,
            logs: vec![ReplicaLogInfo {
                topic_id: seen.topic_id,
                partition: seen.partition,
                leader_epoch: seen.leader_epoch,
                log,
            }],
        });
    }

    /// Restarts and unfences the broker on a stale copy of its data directory.
    pub(super) fn roll_back(&mut self, broker: i32) {
        let mut next = self.image.brokers[&id(broker)].clone();
        next.incarnation = Incarnation::new(next.incarnation.get() + 1);
        self.apply(&register(&self.image, next, None).unwrap());
        self.unfence(broker);
    }

    pub(super) fn of(brokers: i32) -> Self {
        let empty = Self {
            image: MetadataImage::empty(BrokerDefaults::default()),
            loads: PlacerInputs::default(),
        };
        let mut fixture = empty.at_level(REPLICATION_LEVEL);
        (1..=brokers).for_each(|broker| fixture.add(started(broker, 1)));
        fixture
    }

    /// Four brokers, and topic `t` with one partition on `replicas`.
    pub(super) fn on(replicas: &[i32], configs: &[(&str, &str)]) -> Self {
        let mut fixture = Self::of(4);
        let created = fixture.create(NewTopic {
            assignment: Some(vec![ids(replicas)]),
            ..configured("t", configs)
        });
        created.unwrap();
        fixture
    }

    pub(super) fn apply(&mut self, records: &[MetadataRecord]) {
        self.image = self.image.apply(records).unwrap();
    }

    pub(super) fn run(&mut self, command: &Command) -> Outcome {
        let (image, outcome) = run_with(&self.image, &self.loads, command);
        self.image = image;
        outcome
    }

    pub(super) fn create(&mut self, topic: NewTopic) -> Result<CreatedTopic, TopicError> {
        match self.run(&Command::CreateTopics {
            topics: vec![topic],
            validate_only: false,
        }) {
            Outcome::CreateTopics(mut outcomes) => outcomes.remove(0),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn partition(&self) -> &PartitionImage {
        &self.image.topic("t").unwrap().partitions[0]
    }

    /// Such as `1 leads [1,2,3] sync [1] eligible [2]`; what is empty is left out.
    pub(super) fn state(&self) -> String {
        let it = self.partition();
        let mut state = it.leader.map_or("nobody".to_owned(), |it| it.to_string());
        let lists = [
            ("leads", &it.replicas[..]),
            ("sync", &it.in_sync_replicas),
            ("eligible", &it.eligible),
            ("unverified", &it.unverified),
            ("last", &it.last_known_eligible),
            ("adding", &it.adding),
            ("removing", &it.removing),
            ("successor", it.successor.as_slice()),
        ];
        for (name, brokers) in lists.into_iter().filter(|(_, it)| !it.is_empty()) {
            let brokers: Vec<_> = brokers.iter().map(BrokerId::to_string).collect();
            state += &format!(" {name} [{}]", brokers.join(","));
        }
        state
            + if it.recovering_since.is_some() {
                " recovering"
            } else {
                ""
            }
    }

    pub(super) fn add(&mut self, broker: BrokerRegistration) {
        let number = broker.id.get();
        let features = FeatureLevels::OWN;
        let records = register(&self.image, BrokerRegistration { features, ..broker }, None);
        self.apply(&records.unwrap());
        self.unfence(number);
    }

    pub(super) fn fence(&mut self, broker: i32) {
        self.fence_together(&[broker]);
    }

    pub(super) fn fence_in_turn(&mut self, brokers: &[i32]) {
        brokers.iter().for_each(|broker| self.fence(*broker));
    }

    pub(super) fn fence_together(&mut self, brokers: &[i32]) {
        self.apply(&fence(&self.image, &ids(brokers)));
    }

    pub(super) fn elect_by_majority(&mut self) {
        self.apply(&elect_by_majority(&self.image));
    }

    pub(super) fn unfence(&mut self, broker: i32) {
        self.apply(&unfence(&self.image, id(broker)));
        self.apply(&grow_internal_topics(&rules(), &self.image, &self.loads));
    }

    /// Registers the next incarnation, still fenced. An `end` of `None` means a new disk.
    pub(super) fn register(
        &mut self,
        broker: i32,
        end: Option<ShutdownKind>,
    ) -> Result<(), RegistrationError> {
        let mut next = self.image.brokers[&id(broker)].clone();
        let incarnation = next.incarnation;
        next.incarnation = Incarnation::new(incarnation.get() + 1);
        if end.is_none() {
            next.directory = DirectoryId::from_bytes((self.image.offset as u128 + 1).to_le_bytes());
        }
        let last_run = end.map(|end| PreviousShutdown { incarnation, end });
        self.apply(&register(&self.image, next, last_run)?);
        Ok(())
    }

    pub(super) fn restart(&mut self, broker: i32, end: ShutdownKind) {
        self.register(broker, Some(end)).unwrap();
        self.unfence(broker);
    }

    pub(super) fn seen(&self) -> PartitionEpochs {
        PartitionEpochs {
            topic_id: self.image.topic("t").unwrap().id,
            partition: PartitionIndex::ZERO,
            leader_epoch: self.partition().leader_epoch,
            partition_epoch: self.partition().partition_epoch,
        }
    }

    pub(super) fn proposal(&self, joining: &[i32], leaving: &[i32]) -> IsrProposal {
        let with_epoch = |it: &i32| (id(*it), self.image.brokers[&id(*it)].broker_epoch);
        IsrProposal {
            seen: self.seen(),
            joining: joining.iter().map(with_epoch).collect(),
            leaving: ids(leaving),
        }
    }

    pub(super) fn propose(&mut self, proposal: IsrProposal) -> Result<(), ErrorCode> {
        let proposals = vec![proposal];
        match self.run(&Command::ChangeInSync { proposals }) {
            Outcome::ChangeInSync(outcomes) => outcomes[0],
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn join(&mut self, broker: i32) {
        self.propose(self.proposal(&[broker], &[])).unwrap();
    }

    pub(super) fn leave(&mut self, broker: i32) {
        self.propose(self.proposal(&[], &[broker])).unwrap();
    }

    pub(super) fn transfer_leader_as(&mut self, seen: PartitionEpochs) -> Result<(), ErrorCode> {
        let partitions = vec![seen];
        match self.run(&Command::HandedOver { partitions }) {
            Outcome::HandedOver(outcomes) => outcomes[0],
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn transfer_leader(&mut self) {
        self.transfer_leader_as(self.seen()).unwrap();
    }

    pub(super) fn damage(&mut self, broker: i32) -> Result<(), ErrorCode> {
        self.damage_as(broker, self.image.brokers[&id(broker)].incarnation)
    }

    pub(super) fn damage_as(
        &mut self,
        broker: i32,
        incarnation: Incarnation,
    ) -> Result<(), ErrorCode> {
        let command = Command::ReplicaDamaged {
            broker: id(broker),
            incarnation,
            partitions: vec![(self.seen().topic_id, PartitionIndex::ZERO)],
        };
        match self.run(&command) {
            Outcome::ReplicaDamaged(outcomes) => outcomes[0],
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn elect(
        &mut self,
        unclean: bool,
        leader: Option<i32>,
    ) -> Result<Elected, TopicError> {
        let command = Command::ElectLeaders {
            elections: Some(vec![Election {
                partition: t0(),
                leader: leader.map(id),
            }]),
            unclean,
            validate_only: false,
        };
        match self.run(&command) {
            Outcome::ElectLeaders(mut outcomes) => outcomes.remove(0).1,
            other => panic!("{other:?}"),
        }
    }

    /// `None` cancels.
    pub(super) fn reassign(&mut self, replicas: Option<&[i32]>) -> Result<Reassigned, TopicError> {
        let command = Command::Reassign {
            partitions: vec![Reassignment {
                partition: t0(),
                replicas: replicas.map(ids),
            }],
            may_change_factor: true,
            pins: PinChange::Pin,
            validate_only: false,
        };
        match self.run(&command) {
            Outcome::Reassign(mut outcomes) => outcomes.remove(0),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn drain(&mut self, broker: i32, drain: Drain) -> Result<Drained, TopicError> {
        let command = Command::Drain {
            broker: id(broker),
            drain,
            validate_only: false,
        };
        match self.run(&command) {
            Outcome::Drain(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn controlled_shutdown(&mut self, broker: i32) -> Drained {
        let start = self.image.brokers[&id(broker)].incarnation;
        self.drain(broker, Drain::ForStop(start)).unwrap()
    }

    pub(super) fn remove(
        &mut self,
        broker: i32,
        abandon_partitions: bool,
    ) -> Result<usize, TopicError> {
        let id = id(broker);
        match self.run(&Command::UnregisterBroker {
            id,
            abandon_partitions,
        }) {
            Outcome::UnregisterBroker(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    /// A setting of `t`.
    pub(super) fn set(&mut self, name: &str, value: Option<&str>) {
        let topics = vec![AlterTopic {
            name: "t".to_owned(),
            changes: config_changes(&[(name, value)]),
        }];
        let validate_only = false;
        let outcome = self.run(&Command::AlterTopicConfigs {
            topics,
            validate_only,
        });
        assert_eq!(
            outcome,
            Outcome::AlterTopicConfigs(vec![Ok("t".to_owned())])
        );
    }

    pub(super) fn set_for(
        &mut self,
        owner: SettingsOwner,
        name: &str,
        value: &str,
    ) -> Result<(), TopicError> {
        let changes = config_changes(&[(name, Some(value))]);
        let command = Command::AlterSettings {
            owners: vec![AlterSettings { owner, changes }],
            validate_only: false,
        };
        match self.run(&command) {
            Outcome::AlterSettings(mut outcomes) => outcomes.remove(0),
            other => panic!("{other:?}"),
        }
    }
}
