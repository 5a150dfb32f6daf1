//! Scenario: a rolling restart moves a service from `group.protocol=classic` to `consumer`, and
//! later back. No partition may have two owners or stay unassigned.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use corelog_protocol::ErrorCode;
use corelog_runtime::testing::seeds;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::classic_client::{ClassicClient, Owned};
use super::fixture::{Fixture, commit, go_on, join};
use super::replays::compacted;
use crate::group::classic::Token;
use crate::group::consumer::{Heartbeat, HeartbeatEpoch, Partitions, TopicPartition};
use crate::group::coordinator::*;

/// Heartbeat rounds within which the group must converge.
const ROUNDS_MAX: usize = 60;
/// Between two heartbeats.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
const TOPIC: &str = "orders";

enum Member {
    Classic(ClassicClient),
    Consumer {
        instance_id: Option<String>,
        epoch: i32,
        owned: Partitions,
    },
}

struct World {
    fixture: Fixture,
    random: StdRng,
    members: BTreeMap<String, Member>,
    /// The members with parked requests.
    waiting: BTreeMap<Token, String>,
    made: u128,
    cooperative: bool,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        Self {
            fixture: Fixture::new(),
            cooperative: random.random_bool(0.5),
            random,
            members: BTreeMap::new(),
            waiting: BTreeMap::new(),
            made: 0,
        }
    }

    fn start(&mut self, classic: bool) {
        self.made += 1;
        let instance_id = (self.made.is_multiple_of(2)).then(|| format!("i{}", self.made));
        self.start_as(classic, instance_id);
    }

    fn start_as(&mut self, classic: bool, instance_id: Option<String>) {
        self.made += 1;
        let name = format!("m{:02}", self.made);
        let member = match classic {
            true => {
                let client = ClassicClient::new(&name, instance_id, TOPIC, self.cooperative);
                Member::Classic(client)
            }
            false => Member::Consumer {
                instance_id,
                epoch: 0,
                owned: Partitions::new(),
            },
        };
        self.members.insert(name, member);
    }

    /// Closes a member gracefully.
    fn stop(&mut self, name: &str) {
        self.waiting.retain(|_, waiting| waiting != name);
        match self.members.remove(name) {
            Some(Member::Classic(client)) => {
                if let Some(leave) = client.leave() {
                    self.fixture.ask("g", leave).unwrap();
                }
            }
            Some(Member::Consumer { epoch: 1.., .. }) => {
                let leaving = go_on(name, HeartbeatEpoch::Leave, None);
                self.fixture.heartbeat("g", leaving).unwrap();
            }
            _ => {}
        }
        self.deliver();
    }

    /// Restarts a static member, possibly with the other protocol. Only the consumer protocol has a
    /// temporary leave.
    fn restart(&mut self, name: &str, classic: bool) {
        let instance_id = match &self.members[name] {
            Member::Classic(client) => client.instance_id.clone(),
            Member::Consumer { instance_id, .. } => instance_id.clone(),
        };
        let Some(instance_id) = instance_id else {
            return;
        };
        self.waiting.retain(|_, waiting| waiting != name);
        if let Some(Member::Consumer { epoch: 1.., .. }) = self.members.remove(name) {
            let leaving = go_on(name, HeartbeatEpoch::LeaveTemporarily, None);
            let leaving = as_instance(leaving, Some(&instance_id));
            self.fixture.heartbeat("g", leaving).unwrap();
        }
        self.deliver();
        self.start_as(classic, Some(instance_id));
    }

    fn move_coordinator(&mut self) {
        if self.random.random() {
            self.fixture.log = compacted(&self.fixture.log);
        }
        self.fixture.move_coordinator();
        self.waiting.clear();
        for member in self.members.values_mut() {
            if let Member::Classic(client) = member {
                client.coordinator_moved();
            }
        }
    }

    /// Sends the member's next request.
    fn step(&mut self, name: &str) {
        self.made += 1;
        match self.members.get_mut(name) {
            Some(Member::Classic(client)) => {
                if let Some(command) = client.next(self.made) {
                    match self.fixture.ask("g", command) {
                        Ok(Response::Deferred(token)) => {
                            self.waiting.insert(token, name.to_owned());
                        }
                        response => client.take(response),
                    }
                }
            }
            Some(Member::Consumer {
                instance_id,
                epoch,
                owned,
            }) => {
                let heartbeat = match *epoch {
                    0 => join(name, &[TOPIC]),
                    epoch => go_on(name, HeartbeatEpoch::At(epoch), Some(owned.clone())),
                };
                let heartbeat = as_instance(heartbeat, instance_id.as_deref());
                match self.fixture.heartbeat("g", heartbeat) {
                    Ok(reply) => {
                        *epoch = reply.member_epoch;
                        if let Some(assignment) = reply.assignment {
                            *owned = assignment;
                        }
                    }
                    Err(error) => panic!("{name} is refused: {error}"),
                }
            }
            None => {}
        }
        self.deliver();
        self.check_owners();
    }

    /// Delivers the responses to parked requests.
    fn deliver(&mut self) {
        for (token, response) in self.fixture.coordinator.take_released() {
            let name = self.waiting.remove(&token);
            let member = name.and_then(|name| self.members.get_mut(&name));
            if let Some(Member::Classic(client)) = member {
                client.take(response);
            }
        }
    }

    fn owned(&self, member: &Member) -> Owned {
        let index = |it: &TopicPartition| it.partition.get();
        match member {
            Member::Classic(client) => client.owned.clone(),
            Member::Consumer { owned, .. } => owned.iter().map(index).collect(),
        }
    }

    fn check_owners(&self) {
        let mut all = BTreeSet::new();
        for (name, member) in &self.members {
            for partition in self.owned(member) {
                assert!(
                    all.insert(partition),
                    "{name} and another one read {partition}"
                );
            }
        }
    }

    /// Leaves the group alone until every partition is read, and then for some more heartbeats.
    fn settle(&mut self) {
        if self.members.is_empty() {
            return;
        }
        let mut rounds_at_rest = 0;
        for _ in 0..ROUNDS_MAX {
            let before = self.fixture.log.len();
            for name in self.members.keys().cloned().collect::<Vec<_>>() {
                self.step(&name);
            }
            self.fixture.advance_clock(HEARTBEAT_INTERVAL);
            self.deliver();
            let read = self.members.values().map(|member| self.owned(member).len());
            let at_rest = read.sum::<usize>() == 3 && self.fixture.log.len() == before;
            rounds_at_rest = if at_rest { rounds_at_rest + 1 } else { 0 };
            if rounds_at_rest == 3 {
                return self.check_kind();
            }
        }
        let described = self.fixture.ask("g", Command::Describe);
        panic!("the group does not settle: {described:#?}");
    }

    /// A group is a consumer group while there is a member of that protocol.
    fn check_kind(&mut self) {
        let mut members = self.members.values();
        let is_consumer = members.any(|member| matches!(member, Member::Consumer { .. }));
        let described = self.fixture.ask("g", Command::Describe).unwrap();
        match described {
            Response::Described(Description::Consumer(group)) => {
                assert!(is_consumer, "no member of the consumer protocol is left");
                assert_eq!(group.members.len(), self.members.len());
            }
            Response::Described(Description::Classic(group)) => {
                assert!(!is_consumer, "a consumer is in a classic group");
                assert_eq!(group.members.len(), self.members.len());
            }
            other => panic!("{other:?}"),
        }
    }

    fn somebody(&mut self) -> Option<String> {
        let names: Vec<String> = self.members.keys().cloned().collect();
        names.choose(&mut self.random).cloned()
    }
}

fn as_instance(heartbeat: Heartbeat, instance_id: Option<&str>) -> Heartbeat {
    Heartbeat {
        instance_id: instance_id.map(str::to_owned),
        ..heartbeat
    }
}

#[test]
fn a_group_migrates_member_by_member_and_back() {
    for cooperative in [false, true] {
        let mut world = World::new(0);
        world.cooperative = cooperative;
        for _ in 0..3 {
            world.start(true);
        }
        world.settle();
        for to_classic in [false, true] {
            let old: Vec<String> = world.members.keys().cloned().collect();
            for name in old {
                world.stop(&name);
                world.start(to_classic);
                world.settle();
            }
        }
    }
}

#[test]
fn members_of_both_protocols_share_a_group_whatever_happens() {
    for seed in seeds(60) {
        let mut world = World::new(seed);
        for step in 1..=300 {
            match world.random.random_range(0..100) {
                0..4 if world.members.len() < 5 => {
                    let classic = world.random.random_bool(0.5);
                    world.start(classic);
                }
                4..7 => {
                    if let Some(name) = world.somebody() {
                        world.stop(&name);
                    }
                }
                7 => world.move_coordinator(),
                8..11 => {
                    if let Some(name) = world.somebody() {
                        let classic = world.random.random();
                        world.restart(&name, classic);
                    }
                }
                _ => {
                    if let Some(name) = world.somebody() {
                        world.step(&name);
                    }
                }
            }
            if step % 60 == 0 {
                world.settle();
            }
        }
    }
}

/// A member of the consumer protocol comes while classic ones wait for each other.
#[test]
fn a_member_in_a_classic_rebalance_is_sent_to_join_the_consumer_group() {
    let mut world = World::new(0);
    world.start(true);
    world.settle();
    world.start(true);
    let waits = world.members.keys().next_back().unwrap().clone();
    while world.waiting.is_empty() {
        world.step(&waits);
    }
    world.start(false);
    let consumer = world.members.keys().next_back().unwrap().clone();
    let heartbeat = join(&consumer, &[TOPIC]);
    world.fixture.heartbeat("g", heartbeat).unwrap();
    let released = world.fixture.coordinator.take_released();
    let codes = released
        .iter()
        .map(|(_, response)| response.as_ref().unwrap_err().code());
    assert_eq!(codes.collect::<Vec<_>>(), [ErrorCode::RebalanceInProgress]);
}

/// The last consumer protocol member leaves, and the classic members commit offsets before they
/// rejoin.
#[test]
fn offsets_are_committed_while_a_group_goes_back() {
    for restarts in [false, true] {
        let mut world = World::new(0);
        world.start(true);
        world.start(false);
        world.settle();
        let consumer = world.members.keys().next_back().unwrap().clone();
        world.stop(&consumer);
        if restarts {
            world.fixture.move_coordinator();
        }
        let Some(Member::Classic(client)) = world.members.values().next() else {
            panic!("the classic member is left");
        };
        let read = [commit(TOPIC, 0, 5)];
        let by = client.claim();
        world.fixture.commit("g", by.clone(), &read).unwrap();
        // After the next rebalance the old epoch is rejected.
        world.settle();
        let rejected = world.fixture.commit("g", by, &read).unwrap_err();
        assert_eq!(rejected.code(), ErrorCode::IllegalGeneration);
    }
}
