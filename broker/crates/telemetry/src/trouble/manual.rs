//! Links each kind of finding to its entry in the manual. The tests check those links, and those
//! of the alerts.

use super::TroubleKind;

impl TroubleKind {
    /// Returns the entry's path, relative to the repository or to `/usr/share/doc/corelog`.
    pub fn manual_entry(self) -> &'static str {
        match self {
            Self::BrokerAway | Self::VoterAway | Self::Unreported => {
                "broker/docs/faults.md#a-broker-is-down"
            }
            Self::Starting | Self::NotAMember | Self::OtherCluster => {
                "broker/docs/faults.md#a-broker-does-not-start-or-join"
            }
            Self::ShardSilent | Self::LogWriteFailed | Self::MetadataFailed => {
                "broker/docs/faults.md#a-broker-has-failed"
            }
            Self::CannotLead | Self::SlowFsyncs => {
                "broker/docs/faults.md#a-broker-is-slow-or-cannot-lead"
            }
            Self::UnderMinIsr | Self::UnderReplicated | Self::LeaderTransfer => {
                "broker/docs/faults.md#replicas-are-out-of-sync"
            }
            Self::Offline => "broker/docs/faults.md#an-offline-partition",
            Self::NotServed | Self::PartitionsUnusable => {
                "broker/docs/faults.md#a-partition-is-not-served"
            }
            Self::RecordsLost | Self::Recovering => "broker/docs/faults.md#records-were-lost",
            Self::Clock => "broker/docs/faults.md#a-wrong-clock",
            Self::LongTransaction => "broker/docs/faults.md#open-transactions",
            Self::GroupBehind | Self::GroupIdle => "broker/docs/faults.md#a-group-falls-behind",
            Self::MoveImpossible | Self::Unbalanced | Self::StalledReassignment => {
                "broker/docs/faults.md#replicas-do-not-move"
            }
            Self::ObjectStore => "broker/docs/faults.md#the-object-store-fails",
            Self::MirrorStopped => "broker/docs/faults.md#a-mirror-has-stopped",
            Self::MirrorStalled => "broker/docs/faults.md#a-mirror-does-not-advance",
            Self::MirrorIncomplete => "broker/docs/faults.md#a-mirror-lacks-records",
            Self::OtherFailure | Self::Other | Self::OtherNotice => {
                "broker/docs/faults.md#symptoms"
            }
            Self::DiskFull => "broker/docs/full_disk.md#the-disk-is-full",
            Self::DiskFilling => "broker/docs/full_disk.md#the-disk-is-filling-up",
            Self::CorruptBatches => "broker/docs/corruption.md#corrupt-batches",
            Self::NoSoundReplica => "broker/docs/corruption.md#the-last-leader-is-corrupt",
            Self::Quarantine => "broker/docs/corruption.md#quarantine",
            Self::NoController => "broker/docs/lost_quorum.md#no-quorum",
            Self::Certificate => "broker/docs/tls.md#renewal",
            Self::TokenKeys => "broker/docs/authentication.md#tokens",
            Self::AuditEventsLost => "broker/docs/authorization.md#audit-log",
            Self::SinglePointOfFailure | Self::LimitedRedundancy => {
                "broker/docs/balancing.md#single-points-of-failure"
            }
            Self::Paused => "broker/docs/automation.md#pausing",
            Self::Reassignment | Self::IdleThrottle => "broker/docs/cluster.md#moving-replicas",
            Self::Drained => "broker/docs/cluster.md#restarting",
            Self::Upgrade => "broker/docs/upgrading.md#the-steps",
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::fs;
    use std::path::Path;

    use super::*;

    fn read(path: &str) -> String {
        let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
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
            assert_exists(kind.manual_entry());
            let target = kind.manual_entry().strip_prefix("broker/docs/").unwrap();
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
            let entry = entry.unwrap_or_else(|| panic!("no runbook in {alert}"));
            if entry != "'{{ $labels.runbook }}'" {
                assert_exists(entry);
            }
        }
    }
}
