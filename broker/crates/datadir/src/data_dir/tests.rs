#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use corelog_metadata::properties::with_adopted;
use corelog_protocol::BrokerId;

use super::*;

fn config(path: &Path) -> BrokerConfig {
    BrokerConfig {
        data_dir: path.to_owned(),
        ..BrokerConfig::default()
    }
}

#[test]
fn a_directory_keeps_its_identity() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("new/data");
    let first = DataDir::open(&config(&path)).unwrap();
    let (cluster, directory) = (
        first.cluster_id().to_owned(),
        first.directory_id().to_owned(),
    );
    assert!(first.path().is_absolute());
    assert_ne!(cluster, directory);
    first.close().unwrap();

    let again = DataDir::open(&config(&path)).unwrap();
    assert_eq!(
        (again.cluster_id(), again.directory_id()),
        (&*cluster, &*directory)
    );
    drop(again);

    let named = BrokerConfig {
        cluster_id: Some(cluster.clone()),
        ..config(&path)
    };
    assert!(DataDir::open(&named).is_ok());
    let text = fs::read_to_string(path.join(META)).unwrap();
    assert_eq!(
        text,
        format!(
            "# Written by Corelog at the first start in this folder. Do not edit.\nversion=1\n\
             cluster.id={cluster}\nnode.id=1\ndirectory.id={directory}\ncorelog.format.version=2\n\
             corelog.default.cores=physical\n"
        )
    );
}

#[test]
fn a_directory_keeps_the_default_cores_of_its_first_start() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("data");
    let is_physical_at_a_start = || {
        let before = defaults_to_physical_cores(&path).unwrap();
        drop(DataDir::open(&config(&path)).unwrap());
        assert_eq!(defaults_to_physical_cores(&path).unwrap(), before);
        before
    };
    assert!(is_physical_at_a_start());
    fs::create_dir_all(path.join("journal/0")).unwrap();
    assert!(is_physical_at_a_start());

    let text = fs::read_to_string(path.join(META)).unwrap();
    let released = text.replace("corelog.default.cores=physical\n", "");
    fs::write(path.join(META), released).unwrap();
    assert!(!is_physical_at_a_start());
    fs::remove_file(path.join(META)).unwrap();
    assert!(!defaults_to_physical_cores(&path).unwrap(), "it is not new");
}

#[test]
fn a_second_broker_is_rejected_by_the_process_that_holds_the_directory() {
    let dir = tempfile::tempdir().unwrap();
    let first = DataDir::open(&config(dir.path())).unwrap();
    let rejected = DataDir::open(&config(dir.path())).unwrap_err();
    let pid = std::process::id();
    assert!(
        rejected
            .to_string()
            .contains(&format!("in use by process {pid}:")),
        "{rejected}"
    );
    drop(first);
    assert!(DataDir::open(&config(dir.path())).is_ok());
}

#[test]
fn the_directory_of_another_broker_or_cluster_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    drop(DataDir::open(&config(dir.path())).unwrap());
    let rejected = DataDir::open(&BrokerConfig {
        broker_id: BrokerId::new(2),
        ..config(dir.path())
    })
    .unwrap_err();
    assert!(
        matches!(rejected, DataDirError::OtherBroker { found, configured, .. }
            if found == BrokerId::new(1) && configured == BrokerId::new(2)),
        "{rejected}"
    );
    let rejected = DataDir::open(&BrokerConfig {
        cluster_id: Some("other".to_owned()),
        ..config(dir.path())
    })
    .unwrap_err();
    assert!(
        matches!(rejected, DataDirError::OtherCluster { .. }),
        "{rejected}"
    );
}

#[test]
fn a_newer_or_damaged_format_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    drop(DataDir::open(&config(dir.path())).unwrap());
    let meta = dir.path().join(META);
    let text = fs::read_to_string(&meta).unwrap();
    let reject = |text: &str| {
        fs::write(&meta, text).unwrap();
        DataDir::open(&config(dir.path())).unwrap_err()
    };
    let newer = reject(&text.replace("format.version=2", "format.version=3"));
    assert!(
        matches!(
            newer,
            DataDirError::NewerFormat {
                found: 3,
                newest: 2,
                ..
            }
        ),
        "{newer}"
    );
    // A newer format may redefine the other keys.
    let newer = reject("corelog.format.version=9\n");
    assert!(
        matches!(newer, DataDirError::NewerFormat { found: 9, .. }),
        "{newer}"
    );
    for (from, to, reason) in [
        (
            "format.version=2",
            "format.version=0",
            "`corelog.format.version` cannot be `0`",
        ),
        (
            "corelog.format.version=2",
            "",
            "`corelog.format.version` is missing",
        ),
        ("node.id=1", "node.id=-1", "`node.id` cannot be `-1`"),
        ("node.id=1", "node.id=x", "`node.id` cannot be `x`"),
        ("cluster.id=", "cluster.id=a b", "`cluster.id` cannot be"),
        ("directory.id=", "#", "`directory.id` is missing"),
        ("\nversion=1", "\nversion=7", "`version` cannot be `7`"),
    ] {
        let rejected = reject(&text.replace(from, to)).to_string();
        assert!(rejected.contains(reason), "{rejected}");
    }
    // Unknown Kafka keys are ignored.
    fs::write(&meta, format!("{text}controller.mode=1\n")).unwrap();
    assert!(DataDir::open(&config(dir.path())).is_ok());
}

#[test]
fn a_used_directory_that_lost_its_identity_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    drop(DataDir::open(&config(dir.path())).unwrap());
    fs::remove_file(dir.path().join(META)).unwrap();
    fs::create_dir(dir.path().join("journal")).unwrap();
    drop(DataDir::open(&config(dir.path())).unwrap());

    fs::remove_file(dir.path().join(META)).unwrap();
    fs::create_dir_all(dir.path().join("data/orders-0")).unwrap();
    let rejected = DataDir::open(&config(dir.path())).unwrap_err();
    assert!(
        matches!(&rejected, DataDirError::MetaMissing { found, .. } if found == "data"),
        "{rejected}"
    );
}

#[test]
fn what_lies_in_data_before_the_first_start_is_to_be_imported() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    fs::create_dir_all(data.join("orders-0")).unwrap();
    drop(DataDir::open(&config(dir.path())).unwrap());
    assert!(!data.exists());
    assert!(dir.path().join("import/orders-0").is_dir());
}

/// Only `data` was restored or survived. The segments lack the records that were in the journal.
#[test]
fn partitions_of_ours_without_their_journal_are_not_taken_for_kafka_s() {
    let leftovers: [(&[&str], &str); 3] = [
        (
            &["orders-0/0.log", "orders-0/0.index", "orders-0/0.checksums"],
            "checksums",
        ),
        (&["orders-0/0.log"], "a broker was killed"),
        (
            &["orders-0/0.log", "orders-0/0.index", "../ports.json.tmp"],
            "a broker ran here",
        ),
    ];
    for (files, why) in leftovers {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        fs::create_dir_all(data.join("orders-0")).unwrap();
        for file in files {
            fs::write(data.join(file), "").unwrap();
        }
        let rejected = DataDir::open(&config(dir.path())).unwrap_err();
        assert!(
            matches!(rejected, DataDirError::OnlyData { .. }),
            "{why}: {rejected}"
        );
        assert!(data.join("orders-0/0.log").exists(), "{why}");
    }
}

#[test]
fn a_directory_of_kafka_s_own_is_rejected_and_stays_as_it_is() {
    let dir = tempfile::tempdir().unwrap();
    let text =
        "#\n#Mon Dec 21 10:39:53 UTC 2026\nnode.id=1\nversion=1\ncluster.id=4L6g3nShT-eMCtK\n";
    fs::write(dir.path().join(META), text).unwrap();
    let rejected = DataDir::open(&config(dir.path())).unwrap_err();
    assert!(
        matches!(rejected, DataDirError::Kafkas { .. }),
        "{rejected}"
    );
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}

#[test]
fn ports_are_there_only_while_the_broker_serves() {
    let dir = tempfile::tempdir().unwrap();
    let ports = Ports {
        native: ([127, 0, 0, 1], 9190).into(),
        kafka: Some(([127, 0, 0, 1], 9092).into()),
        http: ([127, 0, 0, 1], 9191).into(),
    };
    let path = dir.path().join(PORTS);
    let running = DataDir::open(&config(dir.path())).unwrap();
    assert!(!path.exists());
    running.write_ports(&ports).unwrap();
    assert_eq!(
        fs::read_to_string(&path).unwrap(),
        "{\"native\":\"127.0.0.1:9190\",\"kafka\":\"127.0.0.1:9092\",\"http\":\"127.0.0.1:9191\"}\n"
    );
    // Killed: the file stays until the next start.
    drop(running);
    assert!(path.exists());
    let next = DataDir::open(&config(dir.path())).unwrap();
    assert!(!path.exists());
    next.write_ports(&ports).unwrap();
    next.close().unwrap();
    assert!(!path.exists());
}

#[test]
fn a_directory_that_cannot_be_made_is_an_error_with_its_path() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file");
    fs::write(&file, "").unwrap();
    let rejected = DataDir::open(&config(&file)).unwrap_err().to_string();
    assert!(rejected.contains("file"), "{rejected}");
}

#[test]
fn an_older_directory_is_given_the_newest_format_and_nothing_else() {
    let dir = tempfile::tempdir().unwrap();
    let meta = dir.path().join(META);
    let old = "# by hand\nversion=1\ncluster.id=old\nnode.id=1\ndirectory.id=d\n\
               corelog.format.version = 1\nunknown=1\n";
    fs::write(&meta, old).unwrap();
    let other = BrokerConfig {
        broker_id: BrokerId::new(2),
        ..config(dir.path())
    };
    assert!(DataDir::open(&other).is_err());
    assert_eq!(fs::read_to_string(&meta).unwrap(), old);
    assert_eq!(
        DataDir::open(&config(dir.path())).unwrap().cluster_id(),
        "old"
    );
    assert_eq!(
        fs::read_to_string(&meta).unwrap(),
        old.replace("= 1", "= 2")
    );
}

#[test]
fn a_node_among_others_has_no_cluster_until_it_has_joined_one() {
    let dir = tempfile::tempdir().unwrap();
    let (alone, meta) = (config(dir.path()), dir.path().join(META));
    let listed = BrokerConfig {
        cluster_nodes: "1@127.0.0.1:1, 2@127.0.0.1:2".parse().unwrap(),
        ..config(dir.path())
    };
    let ids = |config| {
        let opened = DataDir::open(config).unwrap();
        (opened.cluster_id().to_owned(), opened.directory())
    };
    let (cluster, directory) = ids(&listed);
    assert_eq!(cluster, "");
    assert_ne!(directory, DirectoryId::UNKNOWN);
    // Until there is metadata, each startup decides again.
    assert_ne!(ids(&alone).0, "");
    assert_eq!(ids(&listed), (String::new(), directory));

    let text = fs::read_to_string(&meta).unwrap();
    fs::write(&meta, with_adopted(&text, "joined")).unwrap();
    for config in [&listed, &alone] {
        assert_eq!(ids(config), ("joined".to_owned(), directory));
    }
}

/// A cluster member's data directory, with only the snapshot that holds its ids.
fn member_directory(path: &Path) -> BrokerConfig {
    let config = BrokerConfig {
        cluster_nodes: "1@a:1, 2@b:1".to_owned().try_into().unwrap(),
        ..config(path)
    };
    let directory = DataDir::open(&config).unwrap().directory();
    let text = with_adopted(&fs::read_to_string(path.join(META)).unwrap(), "ours");
    fs::write(path.join(META), text).unwrap();
    fs::create_dir(path.join("metadata")).unwrap();
    let snapshot =
        corelog_controller::testing::alone::first_snapshot(config.broker_id, directory, "ours");
    fs::write(path.join("metadata/snapshot"), snapshot).unwrap();
    config
}

#[test]
fn a_member_of_a_cluster_outlives_damage_to_its_properties() {
    let dir = tempfile::tempdir().unwrap();
    let (config, path) = (member_directory(dir.path()), dir.path().join(META));
    let (sound, directory) = (
        fs::read(&path).unwrap(),
        DataDir::open(&config).unwrap().directory(),
    );
    let assert_opens = |what: &str| match DataDir::open(&config) {
        Ok(opened) => {
            assert_eq!(opened.directory(), directory, "{what}");
            // Without the key, the metadata thread adds it again.
            assert!(["ours", ""].contains(&opened.cluster_id()), "{what}");
        }
        Err(error) => assert!(
            matches!(error, DataDirError::NewerFormat { .. }),
            "{what}: {error}"
        ),
    };
    for position in 0..sound.len() {
        let mut flipped = sound.clone();
        flipped[position] ^= 1 << (position % 8);
        fs::write(&path, flipped).unwrap();
        assert_opens(&format!("byte {position}"));
    }
    let (text, id) = (String::from_utf8(sound).unwrap(), directory.to_string());
    fs::write(
        &path,
        text.replace(&id, &format!("{}\n{}", &id[..2], &id[3..])),
    )
    .unwrap();
    assert_opens("a line break in the id");
    fs::remove_file(&path).unwrap();
    assert_opens("missing");
    assert!(dir.path().join("quarantine").exists());
}

#[test]
fn the_metadata_of_an_earlier_disk_does_not_rename_a_directory() {
    let [old, new] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    member_directory(old.path());
    let config = member_directory(new.path());
    let directory = DataDir::open(&config).unwrap().directory();
    let [from, to] = [&old, &new].map(|it| it.path().join("metadata/snapshot"));
    fs::copy(from, to).unwrap();
    assert_eq!(DataDir::open(&config).unwrap().directory(), directory);
}

#[test]
fn a_descriptor_that_a_child_inherited_does_not_keep_the_lock() {
    let dir = tempfile::tempdir().unwrap();
    let held = lock(dir.path()).unwrap();
    let _inherited = held.0.try_clone().unwrap();
    assert!(matches!(lock(dir.path()), Err(DataDirError::InUse { .. })));
    drop(held);
    lock(dir.path()).unwrap();
}
