//! The remedies for an import that fails. Only a single broker imports, so two more join afterwards.

use std::fs;
use std::os::unix::fs::symlink;

use super::damaged_logs::with_extension;
use super::site::*;

/// Does what a broker advises if it finds damage while it looks for Kafka's transactions. It looks
/// only after an upgrade from a version without transactions, so the message itself is not awaited.
fn repair_an_imported_log(site: &mut Site, topic: &str) {
    site.assign(topic, &ALL);
    site.stop(&[1]);
    corrupt(&with_extension(&site.folder(1, topic), "log")[0]);
    let repair = format!("log repair {}", site.cluster.data_dir(1).display());
    site.until_printed(&repair, "--apply does it");
    site.run(&format!("{repair} --apply"));
    site.cluster.run(&[1]);
}

#[test]
fn clearing_the_way_for_an_import_loses_no_record() {
    let mut site = Site::plan(&[1], "");
    site.cluster.run(&[1]);
    site.create("orders", &[1], "");
    site.produce("orders", 0..30);
    site.stop(&[1]);
    let import = site.cluster.data_dir(1).join("import");
    fs::create_dir(&import).unwrap();
    for name in ["orders-0", "plain-0", "broken-0", "partial-1"] {
        copy_folder(&site.folder(1, "orders"), &import.join(name));
        fs::remove_file(import.join(name).join("partition.metadata")).unwrap();
    }
    let starts = import.join("log-start-offset-checkpoint");
    fs::write(&starts, b"\xff").unwrap();
    fs::write(import.join("refused"), "not a directory").unwrap();
    symlink("nowhere", import.join("broken-0/link")).unwrap();
    site.cluster.run(&[1]);
    site.produce("orders", 30..40);

    site.until_logged(1, "Remove the unreadable file");
    fs::remove_file(starts).unwrap();
    site.restart(1);
    for (name, words) in [
        ("orders-0", "move them out of `import`"),
        ("broken-0", "move its topic out of `import`"),
    ] {
        assert!(site.until_logged(1, words).contains(name));
        fs::rename(import.join(name), site.aside(name)).unwrap();
        let dump = site.run(&format!(
            "log dump --records {}",
            site.aside(name).display()
        ));
        assert_eq!(numbers_in(&dump), Vec::from_iter(0..30));
    }
    site.until_logged(1, "empty ones for partitions that are lost");
    fs::create_dir(import.join("partial-0")).unwrap();
    site.restart(1);

    site.cluster.list(&ALL);
    site.cluster.run(&[2, 3]);
    repair_an_imported_log(&mut site, "plain");
    site.assert_all_hold("orders", &ALL, 0..40);
    site.assert_all_hold("plain", &ALL, 0..30);
    site.assert_reads("partial", 0..30);
}
