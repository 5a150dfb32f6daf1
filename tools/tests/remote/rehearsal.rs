//! A restore after a rehearsal.

use std::fs;

use super::site::{Site, assert_says};

#[tokio::test]
async fn later_offsets_and_records_are_errors_until_the_remedy_brings_them() {
    let (old, new) = (Site::source(&[]), Site::start(&[]));
    old.feed("produce orders -q", "a\nb\n");
    old.until_ends("logs", &[2]);
    old.commit("orders", 1).await;
    new.restore(&old, "--all", 0);

    old.commit("orders", 2).await;
    for flags in ["--all --dry-run", "--all", "--all"] {
        assert_says(
            &new.restore(&old, flags, 1)["errors"],
            "group delete-offsets billing --topic orders",
        );
    }
    new.run("group delete-offsets billing --topic orders");
    new.restore(&old, "--all", 0);
    assert_eq!(new.committed("orders").await, 2);

    // The rehearsal's own records reach further than the source's later ones.
    new.feed("produce orders -q", "x\ny\n");
    new.until_ends("logs", &[4]);
    new.commit("orders", 4).await;
    new.restore(&old, "--all", 0);
    old.feed("produce orders -q", "c\n");
    old.until_ends("logs", &[3]);
    for flags in ["--all --dry-run", "--all"] {
        assert_says(
            &new.restore(&old, flags, 1)["errors"],
            "topic delete orders",
        );
    }
    // Older releases leave no receipts.
    fs::remove_dir_all(new.path("restores")).unwrap();
    assert_eq!(new.restore(&old, "--all", 1)["topics"][0]["outdated"], true);
    new.run("topic delete orders");
    new.restore(&old, "--all", 0);
    assert_eq!(new.run("consume orders -e"), "a\nb\nc\n");
    assert_eq!(new.committed("orders").await, 2);
}

#[tokio::test]
async fn a_lost_file_of_groups_is_an_error_until_it_is_written_again() {
    let (old, new) = (Site::source(&[]), Site::start(&[]));
    old.commit("orders", 0).await;
    old.until_stored("cluster/0.groups", "");
    fs::remove_dir_all(old.path("groups")).unwrap();
    let found = old.output("remote verify");
    assert_eq!(found.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&found.stdout).contains("groups/0.json: it is missing"));
    assert_says(
        &new.restore(&old, "--all --dry-run", 1)["unreadable"],
        "groups/0.json",
    );
    old.commit("orders", 1).await;
    old.run("remote verify");
}
