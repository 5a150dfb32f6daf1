//! Against a real S3 server. One test, because the server takes seconds to start.

use std::time::Duration;

use corelog_harness::S3Server;

use super::{contract, put, s3_config};
use crate::{ErrorKind, ObjectStore};

#[tokio::test]
async fn an_s3_server_keeps_the_contract_and_its_refusals_are_told_apart() {
    let Some(server) = S3Server::start() else {
        return;
    };
    let config =
        |url: &str, secret| s3_config(url, &server.endpoint, &server.access_key_id, secret);
    let url = format!("s3://{}/some/prefix", server.bucket);
    let mut right = config(&url, &server.secret_access_key);
    let store = ObjectStore::new(right.clone());
    contract::check(&store).await;
    put(&store, "kept", "1").await;

    let wrong_key = ObjectStore::new(config(&url, "not-the-secret"));
    all_calls_fail(&wrong_key, ErrorKind::Denied, "SignatureDoesNotMatch").await;
    let no_bucket = ObjectStore::new(config("s3://absent", &server.secret_access_key));
    all_calls_fail(&no_bucket, ErrorKind::Other, "NoSuchBucket").await;

    server.pause();
    right.timeout = Duration::from_millis(50);
    all_calls_fail(&ObjectStore::new(right), ErrorKind::Unavailable, "").await;
    server.resume();
    put(&store, "after", "2").await;
    assert_eq!(store.get("after", 1).await.unwrap(), "2");
}

async fn all_calls_fail(store: &ObjectStore, kind: ErrorKind, words: &str) {
    let error = store.put("new", vec!["1".into()]).await.unwrap_err();
    // SeaweedFS takes a put into a missing bucket for a request to create it, and denies that.
    let is_creation = words == "NoSuchBucket";
    assert_eq!(
        error.kind(),
        if is_creation { ErrorKind::Denied } else { kind }
    );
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
