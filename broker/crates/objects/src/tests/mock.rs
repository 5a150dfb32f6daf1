//! Answers from S3's documentation that a real server does not give on demand.

use std::time::Duration;

use tokio::net::TcpListener;
use tokio::time::Instant;

use super::{cloud_config, put, s3_config, wire};
use crate::{ErrorKind, ObjectStore};

const KEY_ID: &str = "the-key-id";

/// A store whose server gives `answers` in turn, and then repeats the last.
async fn answering(answers: &[(u16, &str)]) -> ObjectStore {
    sending(answers.iter().map(|it| wire::answer(it.0, it.1)).collect()).await
}

/// Like [`answering`], with the answers' headers.
async fn sending(answers: Vec<String>) -> ObjectStore {
    let (endpoint, _) = wire::serve(answers).await;
    ObjectStore::new(s3_config("s3://bucket", &endpoint, KEY_ID, "the-secret"))
}

const SLOW_DOWN: &str =
    "<Error><Code>SlowDown</Code><Message>Please reduce your request rate.</Message></Error>";

#[tokio::test]
async fn brief_throttling_is_retried_and_lasting_throttling_reported() {
    let store = answering(&[(503, SLOW_DOWN), (200, ""), (503, SLOW_DOWN)]).await;
    put(&store, "a", "1").await;
    let error = store.put("a", vec!["1".into()]).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert!(
        error
            .to_string()
            .ends_with("SlowDown Please reduce your request rate."),
        "{error}"
    );
}

#[tokio::test]
async fn expired_credentials_are_denied_and_not_repeated() {
    let body = format!(
        "<Error><Code>ExpiredToken</Code><Message>The token of {KEY_ID} has expired.</Message>\
         <Token-0>temporary</Token-0></Error>"
    );
    let error = answering(&[(400, &body)])
        .await
        .get("a", 1)
        .await
        .unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Denied);
    assert!(
        error
            .to_string()
            .ends_with("The token of [secret] has expired."),
        "{error}"
    );
}

#[tokio::test]
async fn a_bulk_delete_names_the_keys_that_failed() {
    let body = "<DeleteResult><Deleted><Key>a</Key></Deleted><Error><Key>b</Key>\
                <Code>AccessDenied</Code><Message>Access Denied</Message></Error>\
                <Deleted><Key>c</Key></Deleted></DeleteResult>";
    let store = answering(&[(200, body)]).await;
    let error = store
        .delete(&["a", "b", "c"].map(String::from))
        .await
        .unwrap_err();
    assert_eq!(error.remaining, ["b"]);
    assert_eq!(error.cause.kind(), ErrorKind::Denied);
}

#[tokio::test]
async fn a_put_into_a_missing_bucket_is_not_a_missing_object() {
    for body in ["<Error><Code>NoSuchBucket</Code></Error>", ""] {
        let store = answering(&[(404, body)]).await;
        let error = store.put("a", vec!["1".into()]).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Other);
    }
}

#[tokio::test]
async fn an_empty_page_does_not_end_a_listing() {
    let empty = "<ListBucketResult><NextContinuationToken>1</NextContinuationToken>\
                 </ListBucketResult>";
    let last = "<ListBucketResult><Contents><Key>a/b</Key><Size>7</Size>\
                <LastModified>2026-01-01T00:00:00Z</LastModified></Contents></ListBucketResult>";
    let store = answering(&[(200, empty), (200, last)]).await;
    assert_eq!(store.list_all("a", 9).await.unwrap()[0].key, "a/b");
}

#[tokio::test]
async fn a_whole_object_is_not_taken_for_a_range() {
    let store = answering(&[(200, "0123456789")]).await;
    let error = store.get_range("a", 2..4).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Other);
}

#[tokio::test]
async fn a_bulk_delete_that_is_answered_for_another_key_fails() {
    let body = "<DeleteResult><Error><Key>other</Key><Code>AccessDenied</Code>\
                <Message>Access Denied</Message></Error></DeleteResult>";
    let store = answering(&[(200, body)]).await;
    let error = store.delete(&["a".to_owned()]).await.unwrap_err();
    assert_eq!(error.remaining, ["a"]);
    assert!(error.to_string().contains("was not asked"), "{error}");
}

#[tokio::test]
async fn a_key_that_is_named_like_an_error_is_deleted() {
    let body = "<DeleteResult><Deleted><Key>InternalErrors/0</Key></Deleted></DeleteResult>";
    let store = answering(&[(200, body)]).await;
    store.delete(&["InternalErrors/0".into()]).await.unwrap();
}

#[tokio::test]
async fn a_listing_leaves_out_names_that_are_no_keys() {
    let object = |key| {
        format!(
            "<Contents><Key>{key}</Key><Size>7</Size>\
             <LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        )
    };
    let keys = [
        "a//b",
        "a/&#x1;",
        "a/b&amp;c",
        "a/\n/x",
        "a/../b",
        "a/d/",
        "/a/e",
    ];
    let body = format!(
        "<?xml version=\"1.0\"?>\n<ListBucketResult xmlns=\"x\"><Prefix>a/</Prefix>{}\
         <CommonPrefixes><Prefix>a//</Prefix></CommonPrefixes>\
         <CommonPrefixes><Prefix>a/p/</Prefix></CommonPrefixes></ListBucketResult>",
        keys.map(object).concat()
    );
    let store = answering(&[(200, &body)]).await;
    let listed = store.list_all("a", 9).await.unwrap();
    assert_eq!(Vec::from_iter(listed.iter().map(|it| &it.key)), ["a/b&c"]);
    assert_eq!(store.list_prefixes("a", 9).await.unwrap(), ["p"]);
}

#[tokio::test]
async fn an_answer_that_is_no_whole_listing_is_not_an_empty_one() {
    for body in [
        "<ListBucketResult><Prefix>a/</Prefix>",
        "<Error><Code>AccessDenied</Code></Error>",
        "<html><body>Welcome</body></html>",
        "<ListAllMyBucketsResult></ListAllMyBucketsResult>",
        "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>",
    ] {
        let store = answering(&[(200, body)]).await;
        assert!(store.list_all("a", 9).await.is_err(), "{body}");
    }
}

#[tokio::test]
async fn a_copy_that_fails_within_a_200_is_retried_or_reported() {
    let denied = "<Error><Code>AccessDenied</Code><Message>No.</Message></Error>";
    let done = "\n <CopyObjectResult><ETag>1</ETag></CopyObjectResult>";
    let store = answering(&[(200, " "), (200, done), (200, denied)]).await;
    store.copy("a", "b").await.unwrap();
    let error = store.copy("a", "b").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Denied);
}

#[tokio::test]
async fn only_an_object_may_be_long() {
    let long = "x".repeat(17 << 20);
    let claim = format!(
        "HTTP/1.1 200 -\r\ncontent-length: {}\r\n\r\n{long}",
        1_u64 << 60
    );
    let error = sending(vec![claim])
        .await
        .list_all("a", 9)
        .await
        .unwrap_err();
    assert!(error.to_string().contains("longer than"), "{error}");
    let object = answering(&[(200, &long)]).await.get("a", 32 << 20).await;
    assert_eq!(object.unwrap().len(), long.len());
}

#[tokio::test]
async fn a_value_that_fits_no_request_is_an_error() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    for (name, value) in [
        ("endpoint", endpoint.replace("http://", "")),
        ("endpoint", format!("{endpoint}/a b")),
        ("endpoint", endpoint.replace("//", "//user:hunter2@")),
        ("endpoint_url_sts", endpoint.replace("http://", "")),
        ("region", "eu west".to_owned()),
        ("session_token", "hunter2\n".to_owned()),
    ] {
        let mut config = s3_config("s3://bucket", &endpoint, KEY_ID, "the-secret");
        config.options.push((name.to_owned(), value));
        let error = ObjectStore::new(config).get("a", 1).await.unwrap_err();
        let message = error.to_string();
        assert!(message.contains(&format!("`{name}` must be")), "{message}");
        assert!(!message.contains("hunter2"));
    }
}

#[tokio::test]
async fn prefixes_are_paged_and_a_repeated_token_is_an_error() {
    let page = |name, token| {
        format!(
            "<ListBucketResult><CommonPrefixes><Prefix>a/{name}/</Prefix></CommonPrefixes>\
             {token}</ListBucketResult>"
        )
    };
    let first = page("p", "<NextContinuationToken>1</NextContinuationToken>");
    let store = answering(&[(200, &first), (200, &page("q", "")), (200, &first)]).await;
    assert_eq!(store.list_prefixes("a", 9).await.unwrap(), ["p", "q"]);
    let error = store.list_prefixes("a", 3).await.unwrap_err();
    assert!(error.to_string().contains("more than 3"), "{error}");
}

#[tokio::test]
async fn a_bulk_delete_is_repeated_if_one_key_is_throttled() {
    let slow = "<DeleteResult><Error><Key>a</Key><Code>SlowDown</Code></Error></DeleteResult>";
    let done = "<DeleteResult><Deleted><Key>a</Key></Deleted></DeleteResult>";
    let store = answering(&[(200, slow), (200, done)]).await;
    store.delete(&["a".to_owned()]).await.unwrap();
}

#[tokio::test]
async fn a_bulk_delete_and_a_conditional_put_are_repeated_after_a_reset() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        for body in ["<DeleteResult></DeleteResult>", ""] {
            // A socket that is closed with unread bytes resets its connection.
            listener.accept().await.unwrap().0.readable().await.unwrap();
            let socket = listener.accept().await.unwrap().0;
            wire::respond(socket, &wire::answer(200, body)).await;
        }
    });
    let store = ObjectStore::new(s3_config("s3://bucket", &endpoint, KEY_ID, "the-secret"));
    store.delete(&["a".to_owned()]).await.unwrap();
    store.put_if("a", "1".into(), None).await.unwrap();
}

#[tokio::test]
async fn google_gets_one_delete_for_each_key() {
    let (endpoint, mut heads) = wire::serve(vec![wire::answer(204, "")]).await;
    let config = cloud_config("gs://bucket", &endpoint, &[("bearer_token", "a-token")]);
    ObjectStore::new(config)
        .delete(&["a".to_owned()])
        .await
        .unwrap();
    let head = heads.recv().await.unwrap();
    assert!(head.starts_with("DELETE /bucket/a "), "{head}");
}

const DENIED: &str = "<Error><Code>AccessDenied</Code></Error>";

/// Older versions of Ceph answer 403 for a missing key.
#[tokio::test]
async fn a_denied_key_is_missing_only_if_a_whole_listing_lacks_it() {
    let page = |key, rest| {
        format!(
            "<ListBucketResult><Contents><Key>{key}</Key><Size>7</Size>\
             <LastModified>2026-01-01T00:00:00Z</LastModified></Contents>{rest}</ListBucketResult>"
        )
    };
    let more = "<NextContinuationToken>1</NextContinuationToken>";
    let undeleted =
        "<DeleteResult><Error><Key>a</Key><Code>AccessDenied</Code></Error></DeleteResult>";
    for (listing, kind) in [
        (
            (200, "<ListBucketResult></ListBucketResult>"),
            ErrorKind::NotFound,
        ),
        ((200, &page("ab", "")), ErrorKind::NotFound),
        ((200, &page("a", "")), ErrorKind::Denied),
        ((200, &page("ab", more)), ErrorKind::Denied),
        ((403, DENIED), ErrorKind::Denied),
    ] {
        let mut answers = [(403, DENIED), listing].repeat(3);
        answers.extend([(200, undeleted), listing]);
        let store = answering(&answers).await;
        let errors = [
            store.get("a", 9).await.unwrap_err(),
            store.get_versioned("a", 9).await.unwrap_err(),
            store.copy("a", "b").await.unwrap_err(),
        ];
        assert_eq!(errors.map(|it| it.kind()), [kind; 3], "{listing:?}");
        let deleted = store.delete(&["a".to_owned()]).await;
        assert_eq!(deleted.is_ok(), kind == ErrorKind::NotFound, "{listing:?}");
    }
}

/// The probe writes one key several times in a row, which R2 and GCS throttle.
#[tokio::test]
async fn writes_succeed_on_a_store_that_takes_one_a_second_for_a_key() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        let mut free_at = Instant::now();
        loop {
            let socket = listener.accept().await.unwrap().0;
            let status = if Instant::now() < free_at { 429 } else { 200 };
            free_at = Instant::now() + Duration::from_secs(1);
            wire::respond(socket, &wire::answer(status, "")).await;
        }
    });
    let store = ObjectStore::new(s3_config("s3://bucket", &endpoint, KEY_ID, "the-secret"));
    put(&store, "a", "1").await;
    store.put_if("a", "2".into(), None).await.unwrap();
}
