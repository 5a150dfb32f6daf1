//! Builds the library's client from the settings.

use std::sync::Arc;
use std::time::Duration;

use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::{BackoffConfig, RetryConfig};

use super::client::{Client, Medium};
use super::failure::Secrets;
use super::folder;
use super::transport::CheckingConnector;
use crate::config::Scheme;
use crate::{StoreConfig, StoreError};

/// Enough for a connection that broke, or a moment of throttling. An outage must reach the caller,
/// who reports it.
const RETRIES: usize = 3;

pub(super) async fn connect(config: Arc<StoreConfig>) -> Result<Arc<Client>, StoreError> {
    // Building reads certificates and key files.
    folder::blocking(move || {
        if let Some(root) = config.url.folder() {
            folder::prepare(&root, config.creates_folder)?;
        }
        config
            .settings()
            .try_for_each(|(name, value)| check_value(&name, &value))?;
        let secrets = Secrets::of(&config);
        Ok(Arc::new(
            build(&config, secrets.clone()).map_err(|it| secrets.explain(&it))?,
        ))
    })
    .await
}

/// The library panics on a value that does not fit into a URL or a header.
fn check_value(name: &str, value: &str) -> Result<(), StoreError> {
    let ends_with = |endings: &[&str]| endings.iter().any(|it| name.ends_with(it));
    let is_endpoint = ends_with(&[
        "endpoint",
        "endpoint_url",
        "endpoint_url_s3",
        "base_url",
        "full_uri",
        "authority_host",
    ]) && !name.contains("use_fabric");
    let (is_valid, rule) = if is_endpoint {
        let url = url::Url::parse(value)
            .ok()
            .filter(|it| it.query().is_none() && it.fragment().is_none());
        let is_http = url.is_some_and(|it| matches!(it.scheme(), "http" | "https"));
        let uri = value.parse::<http::Uri>();
        let is_whole = uri.is_ok_and(|it| it.scheme().is_some() && it.host().is_some());
        (is_http && is_whole, "a URL such as https://HOST:PORT")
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

fn build(config: &StoreConfig, secrets: Secrets) -> object_store::Result<Client> {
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
    macro_rules! cloud {
        ($builder:ident, $with_bucket:ident) => {{
            let mut builder = match config.reads_environment {
                true => $builder::from_env(),
                false => $builder::new(),
            };
            // The library's own 30 s would end a large put that the call still has time for.
            let timeout = format!("{}ms", config.timeout.as_millis());
            builder = builder.with_config("timeout".parse()?, timeout);
            for (name, value) in &config.options {
                builder = builder.with_config(name.parse()?, value);
            }
            let store = Arc::new(
                builder
                    .$with_bucket(&url.bucket)
                    .with_retry(retry)
                    .with_http_connector(CheckingConnector)
                    .build()?,
            );
            Client {
                store: store.clone(),
                medium: Medium::Cloud(store),
                root: url.path.clone(),
                gets_suffixes: url.scheme != Scheme::Azure,
                secrets,
            }
        }};
    }
    Ok(match url.scheme {
        Scheme::S3 => cloud!(AmazonS3Builder, with_bucket_name),
        Scheme::Google => cloud!(GoogleCloudStorageBuilder, with_bucket_name),
        Scheme::Azure => cloud!(MicrosoftAzureBuilder, with_container_name),
        Scheme::Folder => {
            let root = url.folder().expect("the scheme is a folder's");
            let store = LocalFileSystem::new_with_prefix(&root)?;
            Client {
                store: Arc::new(store.with_fsync(true).with_automatic_cleanup(true)),
                medium: Medium::Folder(root),
                root: String::new(),
                gets_suffixes: true,
                secrets,
            }
        }
    })
}
