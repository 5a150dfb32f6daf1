//! Replacing corrupt metadata by rejoining as a new node.

use super::*;

#[test]
fn no_power_cut_loses_the_damaged_metadata_or_lets_the_directory_pass_for_its_old_node() {
    for steps in 1.. {
        let mut simulator = Simulator::new(steps);
        let disk = simulator.disk();
        drop(simulator.run(open_second(&disk)));
        simulator.crash();
        disk.flip_bit(Path::new(SNAPSHOT), 50, 0).unwrap();
        let damaged = disk.contents(Path::new(SNAPSHOT));
        let rejected = simulator.run(open_as(2, &disk, NEVER)).err().unwrap();
        assert!(rejected.damage().is_some(), "{rejected}");

        let defaults = BrokerDefaults::default();
        let replace = async {
            let empty = EmptyStore::replacing(storage(&disk), member(2), defaults, NEVER);
            assert_ne!(empty.directory(), member(2).directory);
            empty.join(CLUSTER, RaftNodeId(4)).await.unwrap();
        };
        let is_done = simulator.run_steps(steps, replace).is_some();
        simulator.crash();
        let files = disk.files();
        let kept = files
            .iter()
            .find(|(path, _)| disk.contents(path) == damaged);
        let (kept, _) = kept.unwrap_or_else(|| panic!("after {steps} steps: {files:?}"));
        match simulator.run(open_as(2, &disk, NEVER)) {
            Ok(Opened::Store(store)) => assert_eq!(store.node(), RaftNodeId(4)),
            Ok(Opened::Empty(_)) => assert!(!is_done),
            Err(error) => assert!(!is_done && error.damage().is_some(), "{error}"),
        }
        if is_done {
            return assert!(kept.starts_with("quarantine"), "{kept:?}");
        }
    }
}

#[test]
fn what_a_newer_broker_wrote_is_no_damage() {
    let newer = MetadataError::from(SnapshotError::Version { found: 99 });
    assert_eq!(newer.damage(), None);
}
