//! What every store does alike.

use bytes::Bytes;
use futures_util::{StreamExt, stream};

use super::put;
use crate::{ErrorKind, ObjectStore};

/// `store` must be empty, and is left so.
pub(super) async fn check(store: &ObjectStore) {
    gets(store).await;
    copies_and_lists(store).await;
    pages(store).await;
    assert_eq!(store.list_all("", 10).await.unwrap(), []);
}

async fn gets(store: &ObjectStore) {
    let key = "c=2Fd/orders.00ff/0/1-2--1";
    put(store, key, "replaced").await;
    let chunks = vec![Bytes::from("01234"), Bytes::from("56789")];
    store.put(key, chunks).await.unwrap();
    assert_eq!(store.get(key, 10).await.unwrap(), "0123456789");
    for (fetched, expected) in [
        (store.get_range(key, 3..6).await, "345"),
        (store.get_range(key, 8..20).await, "89"),
        (store.get_suffix(key, 4).await, "6789"),
        (store.get_suffix(key, 40).await, "0123456789"),
    ] {
        let fetched = fetched.unwrap();
        assert_eq!((fetched.bytes, fetched.object_size), (expected.into(), 10));
    }
    for (error, kind) in [
        (store.get(key, 9).await.err(), ErrorKind::Other),
        (store.get_range(key, 11..12).await.err(), ErrorKind::Other),
        (store.get_range(key, 3..3).await.err(), ErrorKind::Other),
        (store.get("a/../b", 9).await.err(), ErrorKind::Other),
        (store.get("absent", 9).await.err(), ErrorKind::NotFound),
        (
            store.get_suffix("absent", 9).await.err(),
            ErrorKind::NotFound,
        ),
    ] {
        assert_eq!(error.as_ref().map(|it| it.kind()), Some(kind), "{error:?}");
    }
    store.delete(&[key.into(), "absent".into()]).await.unwrap();
    assert_eq!(
        store.get(key, 10).await.unwrap_err().kind(),
        ErrorKind::NotFound
    );
}

async fn copies_and_lists(store: &ObjectStore) {
    put(store, "a/b/1", "one").await;
    put(store, "a/bc/2", "second").await;
    put(store, "a/file", "").await;
    for _ in 0..2 {
        store.copy("a/b/1", "a/b/deep/3").await.unwrap();
    }
    assert_eq!(store.get("a/b/deep/3", 3).await.unwrap(), "one");
    store.copy("a/absent", "a/b/4").await.unwrap_err();

    let listed = store.list_all("a/b", 2).await.unwrap();
    let listed: Vec<_> = listed.iter().map(|it| (&*it.key, it.size)).collect();
    assert_eq!(listed, [("a/b/1", 3), ("a/b/deep/3", 3)]);
    assert_eq!(store.list_all("absent", 0).await.unwrap(), []);
    assert_eq!(store.list_prefixes("a", 2).await.unwrap(), ["b", "bc"]);
    assert!(
        store
            .list_prefixes("", 9)
            .await
            .unwrap()
            .contains(&"a".into())
    );
    assert!(store.list_prefixes("absent", 0).await.unwrap().is_empty());
    store.list_prefixes("a", 1).await.unwrap_err();

    let keys = ["a/b/1", "a/bc/2", "a/file", "a/b/deep/3"].map(String::from);
    store.delete(&keys).await.unwrap();
}

async fn pages(store: &ObjectStore) {
    let keys: Vec<_> = (0..1010).map(|it| format!("many/{it:04}")).collect();
    let puts = stream::iter(&keys).for_each_concurrent(16, |key| put(store, key, ""));
    puts.await;
    let (mut listing, mut sizes, mut listed) = (store.list("many"), Vec::new(), Vec::new());
    while let Some(page) = listing.next_page().await.unwrap() {
        sizes.push(page.len());
        listed.extend(page.into_iter().map(|entry| entry.key));
    }
    listed.sort();
    assert_eq!((sizes, &listed), (vec![1000, 10], &keys));
    store.list_all("many", 1009).await.unwrap_err();
    store.delete(&keys).await.unwrap();
}
