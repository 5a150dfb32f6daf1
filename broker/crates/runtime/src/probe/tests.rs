#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::os::unix::fs::{MetadataExt, symlink};

use rustix::fs::{major, minor};
use rustix::io::Errno;

use super::*;

fn beside_the_binary() -> tempfile::TempDir {
    let binary = std::env::current_exe().unwrap();
    tempfile::tempdir_in(binary.parent().unwrap()).unwrap()
}

#[test]
fn a_machine_that_runs_these_tests_has_no_blockers_and_the_probe_leaves_nothing_behind() {
    let directory = beside_the_binary();
    let report = probe_machine(directory.path());
    assert_eq!(
        report.blockers().collect::<Vec<_>>(),
        Vec::<&Finding>::new()
    );
    assert!(
        report
            .findings
            .iter()
            .any(|finding| finding.what.contains("direct I/O"))
    );
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
}

#[test]
fn a_directory_that_is_missing_is_a_blocker_with_its_name() {
    let report = probe_machine(Path::new("/no/such/directory"));
    let blockers: Vec<&Finding> = report.blockers().collect();
    assert_eq!(blockers.len(), 1);
    assert!(
        blockers[0]
            .what
            .starts_with("/no/such/directory cannot be written")
    );
    assert!(!blockers[0].mend.is_empty());
}

#[test]
fn a_file_system_without_fallocate_is_a_blocker_and_a_full_one_is_not() {
    for (allocated, blockers) in [
        (Err(Errno::OPNOTSUPP), 1),
        (Err(Errno::NOSPC), 0),
        (Ok(()), 0),
    ] {
        let mut report = MachineReport::default();
        file_system::report_allocation(&mut report, Path::new("/data"), allocated);
        assert_eq!(report.blockers().count(), blockers, "{allocated:?}");
    }
}

#[test]
fn ext4_without_a_journal_is_a_warning_that_names_the_device() {
    let directory = tempfile::tempdir().unwrap();
    let sysfs = directory.path();
    let findings = || {
        let mut report = MachineReport::default();
        file_system::probe_journal(&mut report, sysfs, sysfs);
        report.findings
    };
    assert_eq!(findings(), []);
    let number = fs::metadata(sysfs).unwrap().dev();
    let link = sysfs.join(format!("dev/block/{}:{}", major(number), minor(number)));
    let task = sysfs.join("fs/ext4/sdb1/journal_task");
    for path in [&link, &task] {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
    }
    symlink("../../devices/block/sdb/sdb1", link).unwrap();
    // In a container, the journal's thread has the id 0.
    for id in ["412\n", "0\n"] {
        fs::write(&task, id).unwrap();
        assert_eq!(findings(), []);
    }
    fs::write(&task, "<none>\n").unwrap();
    let finding = findings().pop().unwrap();
    assert_eq!(finding.severity, Severity::Warning);
    assert!(finding.mend.contains("has_journal /dev/sdb1"));
}

#[test]
fn the_limit_of_open_files_is_raised_to_the_hard_one() {
    let raised = raise_open_files_limit().unwrap();
    assert_eq!(limit(libc::RLIMIT_NOFILE).unwrap(), (raised, raised));
}

#[test]
fn the_descriptor_table_grows_in_advance() {
    grow_descriptor_table(1024).unwrap();
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let size = status.lines().find_map(|it| it.strip_prefix("FDSize:"));
    assert!(size.unwrap().trim().parse::<u64>().unwrap() >= 1024);
}
