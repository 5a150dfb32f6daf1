//! Rights and quotas that change during a share session.

use corelog_protocol::ErrorCode;
use corelog_protocol::security::{Acl, Operation, QuotaEntity, QuotaKey, QuotaName, ResourceType};

use super::fixture::{ANONYMOUS, Enforcing, allow};
use crate::harness::{Connect, NewTopicBuilder, batch_of};
use crate::kafka::share_member::{ACCEPT, RELEASE, SETTINGS, ShareMember, reset};

/// Two records of `bytes` each, and two members that fetch one record at a time.
fn start(bytes: usize) -> (Enforcing, [ShareMember; 2]) {
    let fixture = Enforcing::start(SETTINGS);
    let (mut client, address) = (fixture.broker.connect(), fixture.broker.kafka());
    let topic = client.create_topic(NewTopicBuilder::new("jobs", 1));
    assert_eq!(reset(address, "workers", "jobs", 1), ErrorCode::None);
    let members = ["a", "b"].map(|id| {
        client.produce(topic, 0, &batch_of([&*"x".repeat(bytes)]));
        let mut member = ShareMember::new(address, "workers", id, topic);
        member.request.max_records = 1;
        member
    });
    (fixture, members)
}

#[test]
fn a_session_locks_nothing_without_the_right_and_goes_on_when_it_returns() {
    let (fixture, [mut member, _]) = start(1);
    assert_eq!(member.fetch(&[]).acquired, [(0, 0, 1)]);
    fixture.set_acls(&[allow(Operation::Read, ResourceType::Group, "workers")]);
    let accept = [(0, 0, &[ACCEPT][..])];
    for acknowledgements in [&[][..], &accept] {
        let denied = member.fetch(acknowledgements);
        assert_eq!(
            (denied.error, denied.records),
            (ErrorCode::TopicAuthorizationFailed, 0)
        );
    }
    fixture.set_acls(&Acl::administrator(ANONYMOUS));
    assert_eq!(member.fetch(&[]).acquired, [(1, 1, 1)]);
}

#[test]
fn a_member_over_its_quota_locks_nothing_but_its_acknowledgements_count() {
    let (fixture, [mut first, mut second]) = start(200_000);
    let set_rate = |rate| {
        let everybody = QuotaEntity::default().with_user(QuotaName::Default);
        let changes = [(QuotaKey::ConsumerByteRate, rate)];
        let altering = fixture.admin.alter_quotas(&everybody, &changes);
        fixture.runtime.block_on(altering).unwrap();
    };
    assert_eq!(first.fetch(&[]).throttle_time_ms, 0);
    set_rate(Some(1000.0));
    let charged = second.fetch(&[]);
    assert_eq!(charged.acquired, [(1, 1, 1)]);
    assert!(charged.throttle_time_ms > 150_000, "{charged:?}");
    let throttled = first.fetch(&[(0, 0, &[RELEASE])]);
    assert_eq!((throttled.error, throttled.records), (ErrorCode::None, 0));
    assert!(throttled.throttle_time_ms > 150_000, "{throttled:?}");
    set_rate(None);
    assert_eq!(second.fetch(&[]).acquired, [(0, 0, 2)]);
}
