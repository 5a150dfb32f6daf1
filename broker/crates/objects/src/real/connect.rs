//! Builds the `object_store` crate's client from the settings.

use std::sync::Arc;
use std::time::Duration;

use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::list::PaginatedListStore;
use object_store::local::LocalFileSystem;
use object_store::{BackoffConfig, Certificate, RetryConfig};

use super::checksum::Signer;
use super::client::{Client, Medium};
use super::failure::Secrets;
use super::folder;
use super::transport::CheckingConnector;
use super::upload::UnsignedPayloads;
use crate::config::Scheme;
use crate::{StoreConfig, StoreError};

/// Enough for a connection that broke, or a moment of throttling. An outage must reach the caller,
/// who reports it.
const RETRIES: usize = 3;

/// Blocks, because building reads certificates and key files.
pub(super) fn connect(
    config: &StoreConfig,
    authorities: Vec<Certificate>,
) -> Result<Client, StoreError> {
    if let Some(root) = config.url.folder() {
        folder::prepare(&root, config.creates_folder)?;
    }
    config
        .settings()
        .try_for_each(|(name, value)| check_value(&name, &value))?;
    let secrets = Secrets::of(config);
    build(config, authorities, secrets.clone()).map_err(|it| secrets.explain(&it))
}

/// The library panics on a value that does not fit into a URL or a header.
fn check_value(name: &str, value: &str) -> Result<(), StoreError> {
    let ends_with = |endings: &[&str]| endings.iter().any(|it| name.ends_with(it));
    let is_endpoint = ends_with(&[
        "endpoint",
        "endpoint_url",
        "endpoint_url_s3",
        "endpoint_url_sts",
        "fabric_token_service_url",
        "base_url",
        "full_uri",
        "authority_host",
    ]) && !name.contains("use_fabric");
    let (is_valid, rule) = if is_endpoint {
        let url = url::Url::parse(value)
            .ok()
            .filter(|it| it.query().is_none() && it.fragment().is_none())
            .filter(|it| it.username().is_empty() && it.password().is_none());
        let is_http = url.is_some_and(|it| matches!(it.scheme(), "http" | "https"));
        let uri = value.parse::<http::Uri>();
        let is_whole = uri.is_ok_and(|it| it.scheme().is_some() && it.host().is_some());
        (
            is_http && is_whole,
            "a URL such as https://HOST:PORT, without a user or password",
        )
    } else if ends_with(&["relative_uri"]) {
        let is_path = value.parse::<http::uri::PathAndQuery>().is_ok();
        (
            is_path && value.starts_with('/'),
            "a path that begins with `/`",
        )
    } else if ends_with(&["authorization_token_file"]) {
        // The library reports a file that it cannot read.
        let token = std::fs::read_to_string(value).unwrap_or_default();
        (
            !token.contains(char::is_control),
            "a file without a line break, even at its end",
        )
    } else if ends_with(&["region", "account_name", "tenant_id"]) {
        let is_in_host = |it: char| it.is_ascii_alphanumeric() || "_.-".contains(it);
        (value.chars().all(is_in_host), "letters, digits and `_.-`")
    } else {
        let has_lines = ends_with(&["service_account_key", "certificate"]);
        let is_line = !value.contains(|it: char| it.is_ascii_control());
        (has_lines || is_line, "one line without control characters")
    };
    let invalid = || StoreError::other(format!("the option or variable `{name}` must be {rule}"));
    is_valid.then_some(()).ok_or_else(invalid)
}

fn build(
    config: &StoreConfig,
    authorities: Vec<Certificate>,
    secrets: Secrets,
) -> object_store::Result<Client> {
    let url = &config.url;
    let retry = RetryConfig {
        backoff: BackoffConfig {
            max_backoff: Duration::from_secs(1),
            ..BackoffConfig::default()
        },
        max_retries: RETRIES,
        retry_timeout: config.timeout,
    };
    // The three builders share their methods' names, but no trait.
    macro_rules! configured {
        ($builder:ident, $with_bucket:ident) => {{
            // Of S3's variables, `settings` has all that may be used.
            let mut builder = match config.reads_environment && url.scheme != Scheme::S3 {
                true => $builder::from_env(),
                false => $builder::new(),
            };
            // The library's own 30 s would end a large put that the call still has time for.
            let timeout = format!("{}ms", config.timeout.as_millis());
            builder = builder.with_config("timeout".parse()?, timeout);
            for (name, value) in config.settings() {
                builder = builder.with_config(name.parse()?, value);
            }
            builder
                .$with_bucket(&url.bucket)
                .with_retry(retry)
                .with_http_connector(CheckingConnector { authorities })
        }};
    }
    Ok(match url.scheme {
        Scheme::S3 => s3(
            config,
            configured!(AmazonS3Builder, with_bucket_name),
            secrets,
        )?,
        Scheme::Google => {
            // `answers` has no check for the response to a batch.
            let builder = configured!(GoogleCloudStorageBuilder, with_bucket_name);
            let store = builder.with_disable_bulk_delete(true).build()?;
            cloud(config, store, Some(Signer::Google), secrets)
        }
        Scheme::Azure => {
            let store = configured!(MicrosoftAzureBuilder, with_container_name).build()?;
            let signer = Signer::Azure(Arc::clone(store.credentials()));
            cloud(config, store, Some(signer), secrets)
        }
        Scheme::Folder => {
            let root = url.folder().expect("the scheme is a folder's");
            let store = LocalFileSystem::new_with_prefix(&root)?;
            Client {
                store: Arc::new(store.with_fsync(true).with_automatic_cleanup(true)),
                medium: Medium::Folder(root),
                root: String::new(),
                gets_suffixes: true,
                signer: None,
                unsigned: None,
                reads_before_updates: false,
                secrets,
            }
        }
    })
}

fn s3(
    config: &StoreConfig,
    builder: AmazonS3Builder,
    secrets: Secrets,
) -> object_store::Result<Client> {
    let has = |option: &str| config.settings().any(|it| it.0.ends_with(option));
    let store = builder.clone().build()?;
    // Only the library can sign for S3 Express, so the signed SHA-256 is its checksum.
    if ["--x-s3", "--xa-s3"]
        .iter()
        .any(|it| config.url.bucket.ends_with(it))
    {
        return Ok(cloud(config, store, None, secrets));
    }
    let credentials = Arc::clone(store.credentials());
    let signer = (!has("checksum_algorithm")).then(|| Signer::S3(Arc::clone(&credentials)));
    let mut client = cloud(config, store, signer, secrets);
    if !has("unsigned_payload") {
        let builder = builder.with_credentials(credentials);
        client.unsigned = Some(UnsignedPayloads {
            store: Arc::new(builder.with_unsigned_payload(true).build()?),
            is_refused: false.into(),
        });
    }
    Ok(client)
}

fn cloud(
    config: &StoreConfig,
    store: impl object_store::ObjectStore + PaginatedListStore,
    signer: Option<Signer>,
    secrets: Secrets,
) -> Client {
    let store = Arc::new(store);
    Client {
        store: store.clone(),
        medium: Medium::Cloud(store),
        root: config.url.path.clone(),
        gets_suffixes: config.url.scheme != Scheme::Azure,
        signer,
        unsigned: None,
        reads_before_updates: config.url.scheme == Scheme::S3,
        secrets,
    }
}
