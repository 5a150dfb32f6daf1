//! Against real servers. Each has one test, because it takes seconds to start.
//!
//! The servers are large downloads, so these tests skip without them even under `CI=true`.
//! `.ci/nightly stores` installs them, and does not pass unless each test has run.

use std::time::Duration;

use bytes::Bytes;
use corelog_harness::{AzureServer, S3Server};

use super::{cloud_config, contract, put, s3_config, store_with, wire};
use crate::{ErrorKind, ObjectStore, StoreConfig};

#[tokio::test]
async fn seaweedfs_keeps_the_contract() {
    if let Some(server) = S3Server::start() {
        // It takes a put into a missing bucket for a request to create it, and denies that.
        check_s3(&server, ErrorKind::Denied).await;
    }
}

#[tokio::test]
async fn minio_keeps_the_contract_also_under_object_lock() {
    let Some(server) = S3Server::start_minio() else {
        return;
    };
    check_s3(&server, ErrorKind::Other).await;
    let (key_id, secret) = (&server.access_key_id, &server.secret_access_key);
    let locked = s3_config("s3://locked", &server.endpoint, key_id, secret);
    contract::check(&ObjectStore::new(locked)).await;
}

#[tokio::test]
async fn azurite_keeps_the_contract() {
    let Some(server) = AzureServer::start() else {
        return;
    };
    let config = |url: &str, key: &str| {
        let keys = [
            ("account_name", server.account_name.as_str()),
            ("account_key", key),
        ];
        cloud_config(url, &server.endpoint, &keys)
    };
    let url = format!("az://{}/some/prefix", server.container);
    let right = config(&url, &server.account_key);
    contract::check(&ObjectStore::new(right.clone())).await;
    damaged_uploads_are_refused(right).await;
    for (config, kind) in [
        (config(&url, "d3Jvbmc="), ErrorKind::Denied),
        (config("az://absent", &server.account_key), ErrorKind::Other),
    ] {
        let store = ObjectStore::new(config);
        assert_eq!(store.probe("p").await.unwrap_err().kind(), kind);
        assert_eq!(store.get("a", 1).await.unwrap_err().kind(), kind);
    }
}

async fn damaged_uploads_are_refused(config: StoreConfig) {
    let proxy = wire::damaging_proxy(config.option("endpoint").unwrap()).await;
    let store = store_with(config, "endpoint", &proxy);
    for size in [1, 1 << 20] {
        let intact = Bytes::from(vec![1; size]);
        store.put("sent", vec![intact.clone()]).await.unwrap();
        let damaged = vec![intact.clone(), vec![wire::DAMAGED_BYTE].into()];
        store.put("sent", damaged).await.unwrap_err();
        assert!(store.get("sent", 2 << 20).await.unwrap() == intact);
    }
}

async fn check_s3(server: &S3Server, put_without_bucket: ErrorKind) {
    let config =
        |url: &str, secret| s3_config(url, &server.endpoint, &server.access_key_id, secret);
    let url = format!("s3://{}/some/prefix", server.bucket);
    let mut right = config(&url, &server.secret_access_key);
    let store = ObjectStore::new(right.clone());
    contract::check(&store).await;
    put(&store, "kept", "1").await;
    damaged_uploads_are_refused(right.clone()).await;
    let unconditional = store_with(right.clone(), "conditional_put", "disabled");
    assert!(!unconditional.probe("p").await.unwrap().conditional_writes);

    let wrong_key = ObjectStore::new(config(&url, "not-the-secret"));
    all_calls_fail(&wrong_key, [ErrorKind::Denied; 2], "SignatureDoesNotMatch").await;
    let no_bucket = ObjectStore::new(config("s3://absent", &server.secret_access_key));
    all_calls_fail(
        &no_bucket,
        [put_without_bucket, ErrorKind::Other],
        "NoSuchBucket",
    )
    .await;

    server.pause();
    right.timeout = Duration::from_millis(50);
    all_calls_fail(&ObjectStore::new(right), [ErrorKind::Unavailable; 2], "").await;
    server.resume();
    put(&store, "after", "2").await;
    assert_eq!(store.get("after", 1).await.unwrap(), "2");
}

async fn all_calls_fail(store: &ObjectStore, [of_put, kind]: [ErrorKind; 2], words: &str) {
    let error = store.put("new", vec!["1".into()]).await.unwrap_err();
    assert_eq!(error.kind(), of_put, "{error}");
    for error in [
        store.get("kept", 1).await.unwrap_err(),
        store.list_all("", 9).await.unwrap_err(),
        store.list_prefixes("", 9).await.unwrap_err(),
        store.delete(&["kept".into()]).await.unwrap_err().cause,
    ] {
        assert_eq!(error.kind(), kind, "{error}");
        assert!(error.to_string().contains(words), "{error}");
    }
}
