//! Links each kind of finding to its entry in the manual. The tests check those links, and those
//! of the alerts.

use corelog_telemetry::TroubleKind;

/// Returns the entry's path, relative to the repository or to `/usr/share/doc/corelog`.
pub fn entry(kind: TroubleKind) -> &'static str {
    use TroubleKind as Kind;
    match kind {
        Kind::BrokerAway | Kind::VoterAway | Kind::Unreported => {
            "broker/docs/faults.md#a-broker-is-down"
        }
        Kind::Starting | Kind::NotAMember | Kind::OtherCluster => {
            "broker/docs/faults.md#a-broker-does-not-start-or-join"
        }
        Kind::ShardSilent | Kind::LogWriteFailed | Kind::MetadataFailed => {
            "broker/docs/faults.md#a-broker-has-failed"
        }
        Kind::CannotLead | Kind::SlowFsyncs => {
            "broker/docs/faults.md#a-broker-is-slow-or-cannot-lead"
        }
        Kind::UnderMinIsr | Kind::UnderReplicated | Kind::LeaderTransfer => {
            "broker/docs/faults.md#replicas-are-out-of-sync"
        }
        Kind::Offline => "broker/docs/faults.md#an-offline-partition",
        Kind::NotServed | Kind::PartitionsUnusable => {
            "broker/docs/faults.md#a-partition-is-not-served"
        }
        Kind::RecordsLost | Kind::Recovering => "broker/docs/faults.md#records-were-lost",
        Kind::Clock => "broker/docs/faults.md#a-wrong-clock",
        Kind::LongTransaction => "broker/docs/faults.md#open-transactions",
        Kind::GroupBehind | Kind::GroupIdle => "broker/docs/faults.md#a-group-falls-behind",
        Kind::MoveImpossible | Kind::Unbalanced | Kind::StalledReassignment => {
            "broker/docs/faults.md#replicas-do-not-move"
        }
        Kind::ObjectStore => "broker/docs/faults.md#the-object-store-fails",
        Kind::MirrorStopped => "broker/docs/faults.md#a-mirror-has-stopped",
        Kind::MirrorStalled => "broker/docs/faults.md#a-mirror-does-not-advance",
        Kind::MirrorIncomplete => "broker/docs/faults.md#a-mirror-lacks-records",
        Kind::OtherFailure | Kind::Other | Kind::OtherNotice => "broker/docs/faults.md#symptoms",
        Kind::DiskFull => "broker/docs/full_disk.md#the-disk-is-full",
        Kind::DiskFilling => "broker/docs/full_disk.md#the-disk-is-filling-up",
        Kind::CorruptBatches => "broker/docs/corruption.md#corrupt-batches",
        Kind::NoSoundReplica => "broker/docs/corruption.md#the-last-leader-is-corrupt",
        Kind::Quarantine => "broker/docs/corruption.md#quarantine",
        Kind::NoController => "broker/docs/lost_quorum.md#no-quorum",
        Kind::Certificate => "broker/docs/tls.md#renewal",
        Kind::TokenKeys => "broker/docs/authentication.md#tokens",
        Kind::AuditEventsLost => "broker/docs/authorization.md#audit-log",
        Kind::SinglePointOfFailure | Kind::LimitedRedundancy => {
            "broker/docs/balancing.md#single-points-of-failure"
        }
        Kind::Paused => "broker/docs/automation.md#pausing",
        Kind::Reassignment | Kind::IdleThrottle => "broker/docs/cluster.md#moving-replicas",
        Kind::Drained => "broker/docs/cluster.md#restarting",
        Kind::Upgrade => "broker/docs/upgrading.md#the-steps",
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::fs;
    use std::path::Path;

    use super::*;

    fn read(path: &str) -> String {
        let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        fs::read_to_string(repository.join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
    }

    fn assert_exists(entry: &str) {
        let (path, anchor) = entry.split_once('#').unwrap();
        let page = read(path);
        let mut headings = page.lines().filter_map(|it| it.strip_prefix("## "));
        assert!(
            headings.any(|it| it.to_lowercase().replace(' ', "-") == anchor),
            "the manual lacks {entry}"
        );
    }

    #[test]
    fn every_kind_of_finding_has_an_entry_that_the_list_of_kinds_links() {
        let list = read("broker/docs/troubles.md");
        for &kind in TroubleKind::ALL {
            assert_exists(entry(kind));
            let target = entry(kind).strip_prefix("broker/docs/").unwrap();
            let link = format!("[`{}`]({target})", kind.name());
            assert!(list.contains(&link), "the list of kinds lacks {link}");
        }
    }

    #[test]
    fn every_alert_has_an_entry() {
        let rules = read("tools/packaging/alerts.yml");
        let (_, alerts) = rules.split_once("- alert: ").unwrap();
        for alert in alerts.split("- alert: ") {
            let mut lines = alert.lines();
            let entry = lines.find_map(|it| it.trim().strip_prefix("runbook: "));
            assert_exists(entry.unwrap_or_else(|| panic!("no runbook in {alert}")));
        }
    }
}
