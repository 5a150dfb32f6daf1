//! Verifies a data directory's metadata, and checks the partition directories against it.

use std::collections::BTreeMap;
use std::path::Path;

use corelog_collections::InsertAll;
use corelog_datadir::folder_check::{Assignment, CheckError, check_metadata};
use corelog_log::inspect::DATA_FOLDER;
use corelog_types::TopicPartition;

use super::finding::{Finding, Findings};
use super::journal::JournalState;
use crate::log::place::PartitionDirectory;

/// No repair can make up metadata or records.
const RESTORE_METADATA: &str = "a node of a cluster copies the metadata from the controller at its next start, after \
                                `corelog cluster recover --join` if it has another directory's metadata; a \
                                single broker needs `metadata` and `meta.properties` from a backup, and then \
                                `corelog cluster recover`, or it drops new records as duplicates";
const RESTORE_PARTITION: &str = "a partition with other replicas is copied from them after the next start; \
                                 otherwise restore its directory from a backup. Without one, export the \
                                 topic's other partitions with `corelog consume TOPIC -e -p PARTITION \
                                 --format json`, and only then delete the topic";

/// Checks `meta.properties` and `metadata/`. `None` if they place no partitions, or cannot be used.
pub(super) fn check(root: &Path, findings: &mut Findings) -> Option<Assignment> {
    let error = match check_metadata(root) {
        Ok(assignment) => return assignment,
        Err(error) => error,
    };
    let finding = match &error {
        CheckError::Damaged { path, .. } => Finding::damage(path, error.to_string()),
        CheckError::NotChecked { path, .. } => Finding::note(path, error.to_string()),
        _ => Finding::damage(root, error.to_string()),
    };
    findings.add(finding.with_remedy(RESTORE_METADATA));
    None
}

/// Every partition with records must have its directory, and the metadata must know it.
pub(super) fn check_directories(
    root: &Path,
    assignment: Option<&Assignment>,
    journal: &JournalState,
    owners: &BTreeMap<TopicPartition, &PartitionDirectory>,
    findings: &mut Findings,
) {
    let data = root.join(DATA_FOLDER);
    let names = owners.iter().map(|(id, dir)| (dir.name(), *id));
    let names: BTreeMap<String, TopicPartition> = names.insert_all();
    for (id, records) in journal.partitions_with_records() {
        if assignment.is_some_and(|it| it.has_given_up(id)) {
            continue;
        }
        let name = assignment.map(|it| it.here.get(&id));
        let finding = match (owners.get(&id), name) {
            (Some(dir), Some(Some(name))) if dir.name() != *name => {
                let what =
                    format!("it holds partition {name}, which a broker seeks under that name");
                Finding::damage(&dir.path, what)
            }
            (Some(_), None | Some(Some(_))) => continue,
            (Some(dir), Some(None)) => {
                let what = format!(
                    "the metadata does not know partition {id}, and {records}: the metadata is older than \
                     the records"
                );
                Finding::damage(&dir.path, what).with_remedy(RESTORE_METADATA)
            }
            (None, Some(Some(name))) => {
                let problem = match (names.get(name), data.join(name).is_dir()) {
                    (Some(_), _) => "its partition.metadata names another topic",
                    (None, true) => "it does not say whose it is",
                    (None, false) => "the folder is missing",
                };
                let what = format!("{problem}, and {records}");
                Finding::damage(&data.join(name), what).with_remedy(RESTORE_PARTITION)
            }
            (None, _) => {
                let what = format!("no directory belongs to partition {id}, and {records}");
                Finding::damage(&data, what).with_remedy(RESTORE_PARTITION)
            }
        };
        findings.add(finding);
    }
}
