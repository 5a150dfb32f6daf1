//! Reports quarantined directories that await an operator's review.

use corelog_client::{BrokerId, Quarantine, Replicas};
use corelog_telemetry::TroubleKind;

use super::findings::Finding;
use crate::cluster::first_of;

/// Maximum number of directories listed in a finding.
const NAMED: usize = 8;

/// One finding per broker with quarantined directories.
pub(super) fn findings(replicas: &Replicas) -> impl Iterator<Item = Finding> {
    let quarantines = replicas.quarantines.iter();
    quarantines.map(|(broker, quarantine)| finding(*broker, quarantine))
}

fn finding(broker: BrokerId, quarantine: &Quarantine) -> Finding {
    let named = quarantine.folders.iter().take(NAMED);
    let directories = first_of(quarantine.count as usize, named);
    Finding {
        kind: TroubleKind::Quarantine,
        what: format!(
            "broker {broker} keeps directories in quarantine that may hold the last copy of acknowledged records: {directories}"
        ),
        remedy: format!(
            "on its machine, read each with `corelog log dump --records {0}/FOLDER`, produce again what the topic lacks, then \
             remove the directory. The broker never removes them",
            quarantine.path
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_names_the_first_directories_and_where_they_lie() {
        let mut quarantine = Quarantine::default();
        quarantine.path = "/data/quarantine".to_owned();
        quarantine.folders = (0..10).map(|it| format!("orders-{it}.1.cut")).collect();
        quarantine.count = 120;
        let Finding { what, remedy, .. } = finding(BrokerId::new(2), &quarantine);
        assert!(what.starts_with("broker 2 keeps"), "{what}");
        assert!(what.ends_with("orders-7.1.cut and 112 more"), "{what}");
        assert!(
            remedy.contains("--records /data/quarantine/FOLDER"),
            "{remedy}"
        );
    }
}
