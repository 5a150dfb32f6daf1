//! No API is forgotten. Each is refused without rights, in every version; is refused without any one of
//! its rights, whatever else the client may do to that resource; and works with exactly its rights.

use std::net::SocketAddr;
use std::ops::RangeInclusive;

use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::native::{ApiKey, InitTransactionsResponse, OffsetCommitResponse};
use corelog_protocol::security::{Acl, CLUSTER_NAME, Operation, ResourceType};
use corelog_protocol::{ErrorCode, ProducerEpoch, ProducerId, TopicId};

use super::fixture::{ANONYMOUS, Enforcing, allow};
use super::{kafka_apis, native_apis};
use crate::harness::{BrokerProcess, Connect, Connection, NewTopicBuilder, until};
use crate::kafka::share_member;

// Rights are granted for these as prefixes.
pub(super) const TOPIC: &str = "the-topic";
pub(super) const GROUP: &str = "the-group";
pub(super) const TRANSACTIONAL_ID: &str = "the-transaction";
/// CreateTopics and then DeleteTopics, which would fail had a refused attempt taken effect.
pub(super) const NEW_TOPIC: &str = "the-topic-2";
/// For members, which would keep others from changing [`GROUP`].
pub(super) const JOINED_GROUP: &str = "the-group-2";
/// Share groups, with members and without.
pub(super) const JOINED_SHARE_GROUP: &str = "the-group-shared-2";
pub(super) const SHARE_GROUP: &str = "the-group-shared";

pub(super) type Right = (Operation, ResourceType);

/// A broker that has the topic, the group and the transactional id.
#[derive(Clone, Copy)]
pub(crate) struct Scene {
    native: SocketAddr,
    pub(super) kafka: SocketAddr,
    pub(super) topic_id: TopicId,
    pub(super) producer_id: ProducerId,
    pub(super) producer_epoch: ProducerEpoch,
}

impl Scene {
    /// Creates the topic.
    pub(crate) fn new(broker: &BrokerProcess) -> Self {
        Self {
            native: broker.native(),
            kafka: broker.kafka(),
            topic_id: broker
                .connect()
                .create_topic(NewTopicBuilder::new(TOPIC, 1)),
            producer_id: ProducerId::ZERO,
            producer_epoch: ProducerEpoch::ZERO,
        }
    }

    /// Initializes the producer, and commits an offset of the group.
    pub(crate) fn prepare(&mut self) {
        let mut client = self.connect();
        until(|| {
            let producer: InitTransactionsResponse = client.ask(&native_apis::init_transactions());
            (self.producer_id, self.producer_epoch) =
                (producer.producer_id, producer.producer_epoch);
            let committed: OffsetCommitResponse =
                client.ask(&native_apis::commit(&[self.topic_id]));
            [producer.error, committed.error] == [ErrorCode::None; 2]
        });
    }

    pub(super) fn connect(&self) -> Connection {
        Connection::open(self.native, None)
    }
}

pub(crate) struct Case<'a> {
    rights: &'static [Right],
    alternative: Option<Right>,
    /// Sends the request in a version. Returns the response's `Debug` text.
    pub(crate) send: Box<dyn Fn(i16) -> String + 'a>,
    listed: Option<&'static str>,
    outcome: ErrorCode,
}

impl<'a> Case<'a> {
    pub(super) fn new(rights: &'static [Right], send: impl Fn(i16) -> String + 'a) -> Self {
        Self {
            rights,
            alternative: None,
            send: Box::new(send),
            listed: None,
            outcome: ErrorCode::None,
        }
    }

    /// This right suffices too.
    pub(super) fn or_by(self, right: Right) -> Self {
        Self {
            alternative: Some(right),
            ..self
        }
    }

    /// The API refuses by leaving this out of its response.
    pub(super) fn listing(self, name: &'static str) -> Self {
        Self {
            listed: Some(name),
            ..self
        }
    }

    /// The authorized request meets this error, for example because there is only one broker.
    pub(super) fn ending_in(self, outcome: ErrorCode) -> Self {
        Self { outcome, ..self }
    }

    /// Returns what went wrong.
    fn run(&self, fixture: &Enforcing, versions: RangeInclusive<i16>) -> Result<(), String> {
        let newest = *versions.end();
        fixture.set_acls(&[]);
        for version in versions {
            self.expect_refusal(version, self.rights[0])?;
        }
        let exact: Vec<_> = self.rights.iter().map(|it| grant(*it)).collect();
        for &(operation, resource_type) in self.rights {
            let any = match resource_type {
                ResourceType::Cluster => CLUSTER_NAME,
                _ => "*",
            };
            let all_but = [
                grant((Operation::All, resource_type)),
                Acl::deny(ANONYMOUS, operation, resource_type, any),
            ];
            let nor = self
                .alternative
                .map(|(other, of)| Acl::deny(ANONYMOUS, other, of, name_and_error(of).0));
            fixture.set_acls(&[&exact[..], &all_but, nor.as_slice()].concat());
            self.expect_refusal(newest, (operation, resource_type))?;
        }
        if let Some(right) = self.alternative {
            fixture.set_acls(&[grant(right)]);
            self.expect_outcome(newest)?;
        }
        fixture.set_acls(&exact);
        self.expect_outcome(newest)
    }

    fn expect_outcome(&self, version: i16) -> Result<(), String> {
        let response = (self.send)(version);
        match first_error(&response) == self.outcome
            && self.listed.is_none_or(|it| response.contains(it))
        {
            true => Ok(()),
            false => Err(format!("with its rights: {response}")),
        }
    }

    fn expect_refusal(&self, version: i16, missing: Right) -> Result<(), String> {
        let response = (self.send)(version);
        let is_refused = match self.listed {
            Some(name) => !response.contains(name),
            None => first_error(&response) == name_and_error(missing.1).1,
        };
        match is_refused {
            true => Ok(()),
            false => Err(format!("version {version} without {missing:?}: {response}")),
        }
    }
}

#[test]
fn every_kafka_api_needs_its_rights() {
    walk(KafkaApi::ALL, KafkaApi::versions, kafka_apis::case);
}

#[test]
fn every_native_api_needs_its_rights() {
    walk(ApiKey::ALL, |_| 1..=1, native_apis::case);
}

fn walk<A: Copy + std::fmt::Debug>(
    apis: &[A],
    versions: fn(A) -> RangeInclusive<i16>,
    case: fn(A, &Scene) -> Option<Case<'_>>,
) {
    let fixture = Enforcing::start(share_member::SETTINGS);
    let mut scene = Scene::new(&fixture.broker);
    share_member::reset(scene.kafka, SHARE_GROUP, TOPIC, 1);
    let mut failures = Vec::new();
    for &api in apis {
        fixture.set_acls(&Acl::administrator(ANONYMOUS));
        scene.prepare();
        if let Some(case) = case(api, &scene)
            && let Err(failure) = case.run(&fixture, versions(api))
        {
            failures.push(format!("{api:?}, {failure}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn grant((operation, resource_type): Right) -> Acl {
    let acl = allow(operation, resource_type, name_and_error(resource_type).0);
    match resource_type {
        ResourceType::Cluster => acl,
        _ => acl.prefixed(),
    }
}

fn name_and_error(resource_type: ResourceType) -> (&'static str, ErrorCode) {
    match resource_type {
        ResourceType::Topic => (TOPIC, ErrorCode::TopicAuthorizationFailed),
        ResourceType::Group => (GROUP, ErrorCode::GroupAuthorizationFailed),
        ResourceType::TransactionalId => (
            TRANSACTIONAL_ID,
            ErrorCode::TransactionalIdAuthorizationFailed,
        ),
        _ => (CLUSTER_NAME, ErrorCode::ClusterAuthorizationFailed),
    }
}

/// Finds the first error, at any depth, in the `Debug` text of either protocol's response.
pub(crate) fn first_error(response: &str) -> ErrorCode {
    let words: Vec<_> = response.split([' ', ',']).collect();
    let mut codes = words.windows(2).filter_map(|pair| match pair[0] {
        "error_code:" | "partition_error_code:" => ErrorCode::from_code(pair[1].parse().unwrap()),
        "error:" | "code:" => ErrorCode::ALL
            .iter()
            .copied()
            .find(|it| format!("{it:?}") == pair[1]),
        _ => None,
    });
    codes
        .find(|code| code.is_error())
        .unwrap_or(ErrorCode::None)
}
