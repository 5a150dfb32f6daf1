//! The store of a member of a multi-node quorum.

use super::*;

/// Node 1's state after bootstrapping the cluster.
fn bootstrapped() -> State {
    let mut simulator = Simulator::new(0);
    let disk = simulator.disk();
    simulator.run(open(&disk, NEVER)).state().clone()
}

fn after(entries: &[Entry]) -> State {
    let mut state = bootstrapped();
    entries.iter().for_each(|it| state.apply(it).unwrap());
    state
}

/// Entries 2 to 5, of node 1.
fn log() -> Vec<Entry> {
    vec![
        voters(id(1, 1, 2), &[&[1, 2, 3]]),
        records(id(1, 1, 3), 1, &[created(0, 1)]),
        records(id(1, 1, 4), 2, &[created(1, 1)]),
        records(id(1, 1, 5), 3, &[created(2, 1)]),
    ]
}

/// Node 2 with [`log`], committed up to entry 3.
fn follower() -> (Simulator, MetadataStore) {
    let (snapshot, mut simulator) = (bootstrapped().encode(), Simulator::new(1));
    let disk = simulator.disk();
    let store = simulator.run(async {
        let mut store = open_second(&disk).await;
        store.install_snapshot(&snapshot).await.unwrap();
        let (log, syncs) = (log(), disk.counters().syncs);
        let written = store.write(Some(vote(1, 1)), &log, Some(id(1, 1, 3)));
        written.await.unwrap();
        assert_eq!(disk.counters().syncs, syncs + 1);
        store
    });
    (simulator, store)
}

fn restart(simulator: &mut Simulator) -> MetadataStore {
    simulator.crash();
    let disk = simulator.disk();
    simulator.run(open_second(&disk))
}

#[test]
fn a_node_that_joined_has_a_number_and_nothing_else() {
    let mut simulator = Simulator::new(1);
    restart(&mut simulator);
    let store = restart(&mut simulator);
    assert_eq!((store.node(), store.cluster_id()), (RaftNodeId(2), CLUSTER));
    assert_eq!((store.vote(), store.snapshot_id()), (None, None));
    assert_eq!(store.state().members, Members::default());
    assert_eq!(store.image().offset, -1);
}

#[test]
fn a_start_applies_what_is_committed_and_keeps_the_rest() {
    let (mut simulator, _) = follower();
    let store = restart(&mut simulator);
    assert_eq!(store.vote(), Some(vote(1, 1)));
    assert_eq!(store.entries(), log());
    assert_eq!(*store.state(), after(&log()[..2]));
    assert_eq!(store.state().members_id, Some(id(1, 1, 2)));
}

#[test]
fn an_index_that_exists_replaces_that_entry_and_all_behind_it() {
    let (mut simulator, mut store) = follower();
    let other = [blank(id(2, 3, 4))];
    simulator.run(store.write(None, &other, None)).unwrap();
    let expected = [&log()[..2], &other].concat();
    assert_eq!(restart(&mut simulator).entries(), expected);
}

#[test]
fn a_truncation_is_durable_with_the_next_write() {
    let (mut simulator, mut store) = follower();
    store.truncate(Some(id(1, 1, 3))).unwrap();
    simulator.run(store.write(None, &[], None)).unwrap();
    assert_eq!(restart(&mut simulator).entries(), &log()[..2]);
}

#[test]
fn what_would_break_the_log_never_reaches_the_disk() {
    let (mut simulator, mut store) = follower();
    let before = simulator.disk().counters();
    let gap = vec![blank(id(1, 1, 6)), blank(id(1, 1, 8))];
    for (entries, committed, message) in [
        (vec![blank(id(2, 3, 3))], None, "cannot be replaced"),
        (vec![blank(id(1, 1, 7))], None, "where entry 6 was expected"),
        (gap, None, "where entry 7 was expected"),
        (vec![], Some(id(1, 1, 6)), "is not there"),
        (vec![], Some(id(2, 3, 5)), "is not there"),
        (vec![blank(id(2, 3, 4))], Some(id(1, 1, 5)), "is not there"),
    ] {
        let rejected = simulator.run(store.write(None, &entries, committed));
        let rejected = rejected.unwrap_err().to_string();
        assert!(rejected.contains(message), "{rejected}");
    }
    assert!(store.truncate(Some(id(1, 1, 2))).is_err());
    assert_eq!(simulator.disk().counters(), before);
    assert_eq!(store.entries(), log());
}

#[test]
fn only_what_a_node_writes_as_the_only_voter_is_committed_without_a_mark() {
    let (mut simulator, mut store) = follower();
    for (entry, committed) in [
        (voters(id(1, 1, 6), &[&[1, 2, 3], &[2]]), 3),
        (voters(id(1, 1, 7), &[&[2]]), 3),
        (blank(id(2, 2, 8)), 8),
        (voters(id(2, 2, 9), &[&[2]]), 9),
        (voters(id(2, 2, 10), &[&[2], &[1, 2, 3]]), 9),
        (blank(id(2, 2, 11)), 9),
    ] {
        simulator.run(store.write(None, &[entry], None)).unwrap();
        let last = store.log_state.committed_entries().last().unwrap();
        assert_eq!(last.id.index, committed);
        store = restart(&mut simulator);
        assert_eq!(store.state().id.unwrap().index, committed);
    }
}

#[test]
fn a_snapshot_keeps_the_vote_and_the_entries_behind_it() {
    let (mut simulator, mut store) = follower();
    simulator
        .run(store.write(None, &[], Some(id(1, 1, 4))))
        .unwrap();
    store.record_applied(after(&log()[..2]));
    simulator.run(store.take_snapshot()).unwrap();
    let store = restart(&mut simulator);
    assert_eq!(store.snapshot_id(), Some(id(1, 1, 3)));
    assert_eq!(
        (store.vote(), store.entries()),
        (Some(vote(1, 1)), &log()[2..])
    );
    assert_eq!(*store.state(), after(&log()[..3]));
}

#[test]
fn an_installed_snapshot_leaves_only_entries_that_go_on_from_it() {
    let other_4 = [&log()[..2], &[blank(id(2, 3, 4))]].concat();
    let longer = [log(), vec![blank(id(1, 1, 6))]].concat();
    for (sent, kept) in [(&log()[..3], &log()[3..]), (&other_4, &[]), (&longer, &[])] {
        let (mut simulator, mut store) = follower();
        let sent = after(sent);
        let installed = simulator.run(store.install_snapshot(&sent.encode()));
        assert_eq!(installed.unwrap(), sent);
        let store = restart(&mut simulator);
        assert_eq!((store.state(), store.entries()), (&sent, kept));
        assert_eq!(
            (store.node(), store.vote()),
            (RaftNodeId(2), Some(vote(1, 1)))
        );
    }
}

#[test]
fn a_snapshot_that_is_damaged_foreign_or_behind_is_not_installed() {
    let (mut simulator, mut store) = follower();
    let mut damaged = after(&log()).encode();
    damaged[20] ^= 1;
    let mut foreign = after(&log());
    Arc::make_mut(&mut foreign.image).cluster_id = "other".into();
    for (bytes, message) in [
        (damaged, "damaged"),
        (Vec::new(), "damaged"),
        (foreign.encode(), "to cluster `other`"),
        (after(&[blank(id(2, 3, 2))]).encode(), "would void it"),
    ] {
        let rejected = simulator.run(store.install_snapshot(&bytes));
        let rejected = rejected.unwrap_err().to_string();
        assert!(rejected.contains(message), "{rejected}");
    }
    simulator
        .run(store.write(Some(vote(2, 3)), &[], None))
        .unwrap();
    assert_eq!(restart(&mut simulator).entries(), log());
}
