use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;

use super::wire::{answer, respond, serve};
use super::{cloud_config, put, s3_config, store_with};
use crate::ObjectStore;
use crate::real::READ_INTERVAL;

fn store_of(endpoint: &str, file: &Path) -> ObjectStore {
    // Even a client that lost its keys would ask only the test's server.
    let config = cloud_config("s3://bucket", endpoint, &[("metadata_endpoint", endpoint)]);
    store_with(config, "options_file", file.to_str().unwrap())
}

fn keys(id: &str) -> String {
    format!("# Keys\n\nAWS_ACCESS_KEY_ID = {id}\nsecret_access_key=hunter2\nsession_token=a,b=\n")
}

/// The head of a request after the file has changed from the key `old` to `text`: the first
/// with another key, or else the last within `patience`.
async fn head_after(text: Option<String>, patience: Duration) -> String {
    let (endpoint, mut heads) = serve(vec![answer(200, "")]).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, keys("old")).unwrap();
    let store = store_of(&endpoint, file.path());
    put(&store, "a", "1").await;
    assert!(heads.recv().await.unwrap().contains("Credential=old/"));
    match text {
        Some(text) => fs::write(&file, text.replace("SERVER", &endpoint)).unwrap(),
        None => fs::remove_file(&file).unwrap(),
    }
    let began = Instant::now();
    loop {
        put(&store, "a", "1").await;
        let head = heads.recv().await.unwrap();
        if !head.contains("Credential=old/") || began.elapsed() > patience {
            return head;
        }
        sleep(READ_INTERVAL / 10).await;
    }
}

#[tokio::test]
async fn changed_keys_are_used_without_a_restart() {
    let head = head_after(Some(keys("new")), Duration::from_secs(120)).await;
    assert!(head.contains("Credential=new/"), "{head}");
    assert!(head.contains("x-amz-security-token: a,b=\r\n"), "{head}");
}

#[tokio::test]
async fn a_file_may_begin_with_a_byte_order_mark() {
    let (endpoint, mut heads) = serve(vec![answer(200, "")]).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, format!("\u{feff}{}", keys("marked"))).unwrap();
    put(&store_of(&endpoint, file.path()), "a", "1").await;
    assert!(heads.recv().await.unwrap().contains("Credential=marked/"));
}

#[tokio::test]
async fn a_file_that_is_broken_or_names_another_store_leaves_the_keys_in_use() {
    let texts = [
        None,
        Some(String::new()),
        Some("region=eu".to_owned()),
        Some("access_key_id=new".to_owned()),
        Some(keys("new") + "endpoint=SERVER/other"),
    ];
    let heads = texts.map(|text| head_after(text, 2 * READ_INTERVAL));
    for head in futures_util::future::join_all(heads).await {
        assert!(head.contains("Credential=old/"), "{head}");
    }
}

#[tokio::test]
async fn a_wrong_file_is_reported_without_its_contents_until_it_is_mended() {
    let (endpoint, _) = serve(vec![answer(200, "")]).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let store = store_of(&endpoint, file.path());
    for (text, words) in [
        ("", "has no options"),
        ("region=eu\nhunter2", "line 2"),
        ("hunter2==", "line 1"),
        ("timeout=1s", "cannot be in this file"),
        ("#".repeat(5 << 20).as_str(), "larger than"),
    ] {
        fs::write(&file, text).unwrap();
        let message = store.get("a", 0).await.unwrap_err().to_string();
        assert!(
            message.contains(words) && !message.contains("hunter2"),
            "{message}"
        );
    }
    fs::write(&file, keys("id")).unwrap();
    put(&store, "a", "1").await;
}

#[tokio::test]
async fn a_private_authority_is_trusted_once_its_file_has_it() {
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let tls = ServerConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![own.cert.der().clone()], key);
    let acceptor = TlsAcceptor::from(Arc::new(tls.unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("https://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        loop {
            if let Ok(socket) = acceptor.accept(listener.accept().await.unwrap().0).await {
                respond(socket, &answer(200, "")).await;
            }
        }
    });
    let config = s3_config("s3://bucket", &endpoint, "id", "secret");
    let file = tempfile::NamedTempFile::new().unwrap();
    let store = store_with(config.clone(), "ca_file", file.path().to_str().unwrap());
    for store in [&ObjectStore::new(config), &store] {
        let error = store.get("a", 0).await.unwrap_err();
        assert!(error.to_string().contains("`ca_file`"), "{error}");
    }
    let other = rcgen::generate_simple_self_signed([]).unwrap();
    fs::write(&file, other.cert.pem()).unwrap();
    store.get("a", 0).await.unwrap_err();
    fs::write(&file, other.cert.pem() + &own.cert.pem()).unwrap();
    let trusted = async { while store.get("a", 0).await.is_err() {} };
    timeout(Duration::from_secs(120), trusted).await.unwrap();
}
