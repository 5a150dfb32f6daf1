use std::fs::{self, File};
use std::time::SystemTime;

use corelog_runtime::testing::launch_for_test;

use super::{contract, folder_config, put};
use crate::{ErrorKind, ObjectStore};

#[test]
fn a_folder_keeps_the_contract_for_a_shard_and_leaves_no_directories() {
    let root = tempfile::tempdir().unwrap();
    let store = ObjectStore::new(folder_config(root.path()));
    let shard = launch_for_test(move || async move { contract::check(&store).await });
    shard.join().unwrap();
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn a_missing_folder_is_not_an_empty_one() {
    let parent = tempfile::tempdir().unwrap();
    let root = parent.path().join("mount/remote");
    let mut config = folder_config(&root);
    let store = ObjectStore::new(config.clone());
    let error = store.get("a", 1).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Other);
    assert!(error.to_string().contains("create or mount it"), "{error}");

    config.creates_folder = true;
    put(&ObjectStore::new(config), "a", "1").await;
    assert_eq!(store.get("a", 1).await.unwrap(), "1");

    fs::remove_dir_all(&root).unwrap();
    store.list_all("", 1).await.unwrap_err();
    store.put("a", Vec::new()).await.unwrap_err();
}

#[tokio::test]
async fn cleaning_removes_only_what_a_crash_left_long_ago() {
    let root = tempfile::tempdir().unwrap();
    let store = ObjectStore::new(folder_config(root.path()));
    let path = |name| root.path().join(name);
    for name in ["log/0/object", "log/0/running#1", "log/1/crashed#1"] {
        fs::create_dir_all(path(name).parent().unwrap()).unwrap();
        let file = File::create(path(name)).unwrap();
        if !name.contains("running") {
            file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }
    }
    assert_eq!(store.list_all("log", 9).await.unwrap().len(), 1);
    store.clean("log").await.unwrap();
    store.clean("absent").await.unwrap();
    assert!(path("log/0/object").exists() && path("log/0/running#1").exists());
    assert!(!path("log/1").exists());
}

#[tokio::test]
async fn a_folder_has_any_path_and_may_hold_files_whose_names_are_no_keys() {
    let parent = tempfile::tempdir().unwrap();
    let root = parent.path().join("a b#");
    fs::create_dir_all(root.join("log/\n")).unwrap();
    for name in ["log/\n/x", "log/\t", "log/object"] {
        fs::write(root.join(name), "1").unwrap();
    }
    let store = ObjectStore::new(folder_config(&parent.path().join("a%20b%23")));
    let listed = store.list_all("log", 9).await.unwrap();
    assert_eq!(
        Vec::from_iter(listed.iter().map(|it| &it.key)),
        ["log/object"]
    );
    assert!(store.list_prefixes("log", 9).await.unwrap().is_empty());
}
