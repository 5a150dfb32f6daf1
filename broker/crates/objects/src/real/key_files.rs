//! The files that an object store's options name: further options, keys and certificate
//! authorities. Reading blocks.

use std::fs::File;
use std::io::Read;

use corelog_collections::DynSort;
use corelog_protocol::properties;
use object_store::Certificate;

use crate::config::{CA_FILE, OPTIONS_FILE, TIMEOUT_NAMES};
use crate::{StoreConfig, StoreError};

const FILE_BYTES_MAX: u64 = 4 << 20;

/// How the options end that name a file which the library reads only once.
const GOOGLE_FILES: [&str; 3] = [
    "service_account",
    "service_account_path",
    "application_credentials",
];

/// Parts of the names of the options that say where a store is.
const ADDRESS: [&str; 4] = ["endpoint", "base_url", "account_name", "use_emulator"];

/// What the files held at one moment.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct KeyFiles {
    /// The configured options, and then those of `options_file`.
    pub(super) options: Vec<(String, String)>,
    authorities: Option<String>,
    google_keys: Vec<Option<String>>,
}

impl KeyFiles {
    pub(super) fn read(config: &StoreConfig) -> Result<Self, StoreError> {
        let mut config = config.clone();
        if let Some(path) = config.option(OPTIONS_FILE) {
            let options = parse(&config, &read_text(OPTIONS_FILE, path)?);
            let options = options.map_err(|it| StoreError::other(format!("{path}: {it}")))?;
            config.options.extend(options);
        }
        let authorities = config.option(CA_FILE).map(|path| read_text(CA_FILE, path));
        // The library reports a file that it needs and cannot read.
        let google_keys = config
            .settings()
            .filter(|(name, _)| is_google_file(name))
            .map(|(name, path)| read_text(&name, &path).ok())
            .collect();
        Ok(Self {
            options: config.options,
            authorities: authorities.transpose()?,
            google_keys,
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.authorities.is_none()
            && self.google_keys.is_empty()
            && self.options.iter().all(|it| it.0 != OPTIONS_FILE)
    }

    pub(super) fn authorities(&self) -> Result<Vec<Certificate>, StoreError> {
        let Some(text) = &self.authorities else {
            return Ok(Vec::new());
        };
        let found = Certificate::from_pem_bundle(text.as_bytes()).ok();
        let invalid =
            || StoreError::other(format!("`{CA_FILE}` must name a file of PEM certificates"));
        found.filter(|it| !it.is_empty()).ok_or_else(invalid)
    }

    /// Callers remember what they have seen in a store, so it must stay the same one. And a file
    /// that is half written must not send the client to a cloud's metadata service.
    pub(super) fn check_replaces(&self, earlier: &Self) -> Result<(), StoreError> {
        if self.address() != earlier.address() {
            let message = "the store's address has changed: restart to use the new one";
            return Err(StoreError::other(message));
        }
        if earlier.has_keys() && !self.has_keys() {
            let message = "the access keys are gone: put them back, or restart to do without";
            return Err(StoreError::other(message));
        }
        Ok(())
    }

    fn address(&self) -> Vec<&(String, String)> {
        let mut address = Vec::from_iter(&self.options);
        address.retain(|it| ADDRESS.iter().any(|part| it.0.contains(part)));
        address.dyn_sort_by(|one, other| one.0.cmp(&other.0));
        address
    }

    fn has_keys(&self) -> bool {
        let mut options = self.options.iter().filter(|it| !it.1.is_empty());
        options.any(|(name, value)| StoreConfig::is_secret(name, value) || is_google_file(name))
    }
}

fn is_google_file(name: &str) -> bool {
    GOOGLE_FILES.iter().any(|it| name.ends_with(it))
}

/// No message quotes a line: a stray one may be a key, whose padding looks like `NAME=`.
fn parse(config: &StoreConfig, text: &str) -> Result<Vec<(String, String)>, String> {
    let mut options = Vec::new();
    let lines = (1..).zip(text.lines().map(str::trim));
    for (number, line) in lines.filter(|(_, it)| !it.is_empty() && !it.starts_with('#')) {
        let wrong =
            || format!("line {number} is not NAME=VALUE with an option of this kind of store");
        let (name, value) = line.split_once('=').ok_or_else(wrong)?;
        let name = name.trim().to_ascii_lowercase();
        config.url.check_option(&name).map_err(|_| wrong())?;
        if name == OPTIONS_FILE || TIMEOUT_NAMES.contains(&name.as_str()) {
            return Err(format!(
                "`{name}` cannot be in this file: give it with the other options"
            ));
        }
        options.push((name, value.trim().to_owned()));
    }
    if options.is_empty() {
        return Err("the file has no options: write one NAME=VALUE on each line".to_owned());
    }
    Ok(options)
}

fn read_text(option: &str, path: &str) -> Result<String, StoreError> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|it| it.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    let cause = match read {
        Ok(size) if size as u64 <= FILE_BYTES_MAX => return Ok(properties::decode(&bytes)),
        Ok(_) => format!("it is larger than {FILE_BYTES_MAX} bytes"),
        Err(error) => error.to_string(),
    };
    Err(StoreError::other(format!(
        "cannot read {path}, which the option `{option}` names: {cause}"
    )))
}
