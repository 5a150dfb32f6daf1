//! Where a real object store is, and how to reach it. No I/O.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;
use std::{env, fmt};

use object_store::aws::AmazonS3ConfigKey;
use object_store::azure::AzureConfigKey;
use object_store::gcp::GoogleConfigKey;
use percent_encoding::percent_decode_str;

use crate::store::is_key;

/// A longer one could overflow a deadline.
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

pub(crate) const TIMEOUT_NAMES: [&str; 4] =
    ["timeout", "aws_timeout", "google_timeout", "azure_timeout"];

/// Names a file of further options, one on each line.
pub(crate) const OPTIONS_FILE: &str = "options_file";
/// Names a file of certificate authorities that are trusted beside the system's.
pub(crate) const CA_FILE: &str = "ca_file";
/// The options that the library does not know.
const OWN_OPTIONS: [&str; 2] = [OPTIONS_FILE, CA_FILE];

/// The settings of a real store.
#[derive(Clone)]
#[non_exhaustive]
pub struct StoreConfig {
    pub(crate) url: StoreUrl,
    pub(crate) options: Vec<(String, String)>,
    /// The longest that a call takes, with its retries. The option `timeout`, or else 60 s.
    pub timeout: Duration,
    /// Whether `AWS_*`, `GOOGLE_*` and `AZURE_*` variables stand in for missing options, as they do
    /// by default. Without keys from either, the client asks the cloud's metadata service.
    pub reads_environment: bool,
    /// Whether the first call creates a missing folder. Not by default: it may be a missing mount.
    pub creates_folder: bool,
    /// The most threads that run the calls. Default 1.
    pub threads: usize,
    /// The cores that those threads avoid. If too few others are left, they run at nice 10.
    pub shard_cpus: Vec<usize>,
}

/// A wrong URL or option. It never repeats a value, which may be a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    #[error(
        "an object store's URL is s3://BUCKET, gs://BUCKET or az://CONTAINER, each with an \
         optional /PREFIX, or file:///ABSOLUTE/PATH; endpoints and credentials belong in its \
         options"
    )]
    Url,
    #[error("the object store has no option `{name}`: {remedy}")]
    UnknownOption { name: String, remedy: &'static str },
}

impl StoreConfig {
    /// `options` have the names that the crate `object_store` gives them, in either case. Besides,
    /// `options_file` and `ca_file` name files, which are read again when they change.
    pub fn new(
        url: StoreUrl,
        options: impl IntoIterator<Item = (impl AsRef<str>, impl Into<String>)>,
    ) -> Result<Self, ConfigError> {
        let mut checked = Vec::new();
        for (name, value) in options {
            let name = name.as_ref().to_ascii_lowercase();
            url.check_option(&name)?;
            checked.push((name, value.into()));
        }
        // The library reports a value that is no duration.
        let timeout = checked
            .iter()
            .rfind(|it: &&(String, String)| TIMEOUT_NAMES.contains(&&*it.0));
        let timeout = timeout.and_then(|it| humantime::parse_duration(&it.1).ok());
        Ok(Self {
            url,
            options: checked,
            timeout: timeout.map_or(Duration::from_secs(60), |it| it.min(TIMEOUT_MAX)),
            reads_environment: true,
            creates_folder: false,
            threads: 1,
            shard_cpus: Vec::new(),
        })
    }

    /// Whether an option, in lower case, holds a credential.
    pub fn is_secret(name: &str, value: &str) -> bool {
        let is_credential = ["key", "secret", "token"]
            .iter()
            .any(|it| name.contains(it));
        (is_credential && !name.ends_with("_file"))
            || ((name.ends_with("_url") || name.contains("endpoint")) && value.contains('@'))
    }

    pub(crate) fn option(&self, name: &str) -> Option<&str> {
        Some(&self.options.iter().rfind(|it| it.0 == name)?.1)
    }

    /// The variables that the client reads, named as options, and then the library's options.
    pub(crate) fn settings(&self) -> impl Iterator<Item = (String, String)> {
        let prefix = match self.url.scheme {
            Scheme::S3 => Some("aws_"),
            Scheme::Google => Some("google_"),
            Scheme::Azure => Some("azure_"),
            Scheme::Folder => None,
        };
        let prefix = prefix.filter(|_| self.reads_environment);
        let variables = env::vars_os().filter_map(move |(name, value)| {
            let name = name.into_string().ok()?.to_ascii_lowercase();
            let is_read = name.starts_with(prefix?) && self.url.check_option(&name).is_ok();
            (is_read && !self.displaces(&name)).then_some((name, value.into_string().ok()?))
        });
        let options = self.options.iter();
        variables.chain(options.filter(|it| !OWN_OPTIONS.contains(&&*it.0)).cloned())
    }

    /// Whether the options rule out a variable that the library would prefer to them, or mix with
    /// them.
    pub(crate) fn displaces(&self, variable: &str) -> bool {
        let key = |name: &str| AmazonS3ConfigKey::from_str(name).ok();
        let has = |wanted| self.options.iter().any(|it| key(&it.0) == Some(wanted));
        match key(variable).filter(|_| self.url.scheme == Scheme::S3) {
            Some(AmazonS3ConfigKey::S3Endpoint) => has(AmazonS3ConfigKey::Endpoint),
            Some(AmazonS3ConfigKey::Token) => has(AmazonS3ConfigKey::AccessKeyId),
            _ => false,
        }
    }
}

impl fmt::Debug for StoreConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreConfig")
            .field("url", &self.url)
            .finish_non_exhaustive()
    }
}

/// A bucket and a prefix in it, or a folder. All keys are relative to it. A prefix is taken
/// literally; a folder's path is percent-decoded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreUrl {
    pub(crate) scheme: Scheme,
    /// Empty for a folder.
    pub(crate) bucket: String,
    /// Without a slash at either end.
    pub(crate) path: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scheme {
    S3,
    Google,
    Azure,
    Folder,
}

impl Scheme {
    fn name(self) -> &'static str {
        match self {
            Self::S3 => "s3",
            Self::Google => "gs",
            Self::Azure => "az",
            Self::Folder => "file",
        }
    }
}

impl StoreUrl {
    /// The directory that a `file://` URL names.
    pub fn folder(&self) -> Option<PathBuf> {
        let path = b"/".iter().copied().chain(percent_decode_str(&self.path));
        (self.scheme == Scheme::Folder).then(|| OsString::from_vec(path.collect()).into())
    }

    /// Splits `s3://bucket/a/b` into `s3://bucket/a` and `b`.
    pub fn split_last(&self) -> Option<(Self, &str)> {
        let (path, last) = self.path.rsplit_once('/').unwrap_or(("", &self.path));
        let mut parent = self.clone();
        parent.path = path.to_owned();
        (!last.is_empty()).then_some((parent, last))
    }

    pub(crate) fn check_option(&self, name: &str) -> Result<(), ConfigError> {
        let (is_known, remedy) = match self.scheme {
            Scheme::S3 => (
                AmazonS3ConfigKey::from_str(name).is_ok_and(|it| it != AmazonS3ConfigKey::Bucket),
                "S3 takes endpoint, region, access_key_id, secret_access_key, session_token, \
                 allow_http and the rest of object_store's AmazonS3ConfigKey; the URL names the \
                 bucket",
            ),
            Scheme::Google => (
                GoogleConfigKey::from_str(name).is_ok_and(|it| it != GoogleConfigKey::Bucket),
                "GCS takes service_account_path, service_account_key, application_credentials and \
                 the rest of object_store's GoogleConfigKey; the URL names the bucket",
            ),
            Scheme::Azure => (
                AzureConfigKey::from_str(name).is_ok_and(|it| it != AzureConfigKey::ContainerName),
                "Azure takes account_name, account_key, sas_token, client_id, client_secret, \
                 tenant_id and the rest of object_store's AzureConfigKey; the URL names the \
                 container",
            ),
            Scheme::Folder => (false, "a folder takes none, so remove it"),
        };
        if is_known || (self.scheme != Scheme::Folder && OWN_OPTIONS.contains(&name)) {
            return Ok(());
        }
        // A name that was not split from its value must not show the value.
        let is_in_name = |it: &char| it.is_ascii_alphanumeric() || "_.-".contains(*it);
        let name = name.chars().take_while(is_in_name).collect();
        Err(ConfigError::UnknownOption { name, remedy })
    }
}

impl FromStr for StoreUrl {
    type Err = ConfigError;

    fn from_str(url: &str) -> Result<Self, ConfigError> {
        let (name, rest) = url.split_once("://").ok_or(ConfigError::Url)?;
        let schemes = [Scheme::S3, Scheme::Google, Scheme::Azure, Scheme::Folder];
        let scheme = schemes.into_iter().find(|it| it.name() == name);
        let scheme = scheme.ok_or(ConfigError::Url)?;
        let (bucket, path) = rest.split_once('/').unwrap_or((rest, ""));
        let path = path.trim_end_matches('/');
        let is_in_bucket = |it: char| it.is_ascii_alphanumeric() || "_.-".contains(it);
        let is_valid = match scheme {
            Scheme::Folder => bucket.is_empty() && !path.is_empty(),
            _ => {
                is_key(bucket)
                    && bucket.chars().all(is_in_bucket)
                    && (path.is_empty() || is_key(path))
                    && !path.contains('?')
            }
        };
        let (bucket, path) = (bucket.to_owned(), path.to_owned());
        let url = Self {
            scheme,
            bucket,
            path,
        };
        is_valid.then_some(url).ok_or(ConfigError::Url)
    }
}

impl fmt::Display for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}/{}", self.scheme.name(), self.bucket, self.path)
    }
}
