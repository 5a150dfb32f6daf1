//! A withdrawn right also ends for readers that are already waiting.

use std::time::Duration;

use corelog_protocol::ErrorCode;
use corelog_runtime::sleep;
use corelog_security::{Acl, AclMode, Operation, ResourceType, SaltKey, SecurityRecord};
use futures_util::future::join;

use super::fixture::{AnyClient, Via, simulate};
use crate::native::tests::client::batch;

/// The error that a reader gets, and whether it gets the record written after it lost its right.
fn read_across_withdrawal(via: Via) -> (ErrorCode, bool) {
    simulate(async |broker| {
        let allow = |operation| Acl::allow("User:*", operation, ResourceType::Topic, "topic");
        for record in [
            SecurityRecord::AclAdded(allow(Operation::Read)),
            SecurityRecord::AclAdded(allow(Operation::Write)),
            SecurityRecord::SecurityChanged {
                acl_mode: Some(AclMode::Enforce),
                salt_key: SaltKey([0; 32]),
            },
        ] {
            broker.apply(record).await;
        }
        let mut reader = AnyClient::connect(via).await;
        if via != Via::Subscription {
            assert_eq!(reader.fetch().await.error, ErrorCode::None);
        }
        let withdraw = async {
            sleep(Duration::from_secs(1)).await;
            broker
                .apply(SecurityRecord::AclRemoved(allow(Operation::Read)))
                .await;
            let mut writer = AnyClient::connect(Via::Kafka).await;
            writer.produce(&batch(&["secret".to_owned()])).await;
        };
        let (fetched, ()) = join(reader.fetch(), withdraw).await;
        (fetched.error, fetched.bytes > 0)
    })
}

#[test]
fn a_waiting_reader_gets_no_record_after_losing_its_right() {
    for via in [Via::Kafka, Via::Native, Via::Subscription] {
        let denied = (ErrorCode::TopicAuthorizationFailed, false);
        assert_eq!(read_across_withdrawal(via), denied, "{via:?}");
    }
}

#[test]
#[cfg(debug_assertions)]
fn stale_grants_and_unchecked_sessions_are_caught() {
    use corelog_security::canary::Canary;

    for canary in [Canary::GrantsKeptAfterChange, Canary::FetchSessionUnchecked] {
        let read = canary.planted(|| read_across_withdrawal(Via::Kafka));
        assert_eq!(read, (ErrorCode::None, true), "{canary:?}");
    }
}
