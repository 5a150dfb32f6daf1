//! `users.initial.file`: the users of a cluster that has none.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use corelog_config::BrokerConfig;
use corelog_protocol::properties::decode;
use corelog_protocol::sasl::{MIN_ITERATIONS, ScramCredential, ScramMechanism};
use corelog_protocol::security::{Acl, ResourceType};
use corelog_security::{Credentials, Principal};
use serde::Deserialize;

use crate::verifier::is_reserved;
use crate::{SettingError, random_bytes, read_file};

const MAX_FILE_BYTES: usize = 64 * 1024;
const SYNTAX: &str = "expected a TOML table [NAME] for each user, with password = \"...\" and optionally administrator = true";

#[derive(Clone, Debug, Default)]
pub struct InitialUsers {
    pub users: Vec<(String, Credentials)>,
    /// Those of the administrators.
    pub acls: Vec<Acl>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    password: String,
    #[serde(default)]
    administrator: bool,
}

impl InitialUsers {
    /// `None` unless the file is set, or an image's variables name users.
    pub(crate) fn of(config: &BrokerConfig) -> Result<Option<Self>, SettingError> {
        let mut initial = match &config.users_initial_file {
            Some(path) => Self::read(path)?,
            None if config.initial_users.is_empty() => return Ok(None),
            None => Self::default(),
        };
        for (name, password) in &config.initial_users {
            if !initial.users.iter().any(|it| it.0 == *name) {
                let added = initial.add(name, password.as_str());
                added.map_err(|problem| SettingError::new("KAFKA_CLIENT_USERS", problem))?;
            }
        }
        // An ACL for every topic or group would close them all to the other users.
        if config.allow_everyone_if_no_acl_found {
            initial
                .acls
                .retain(|it| it.resource_type == ResourceType::Cluster);
        }
        Ok(Some(initial))
    }

    /// A missing file has no users, so that it can be deleted after the first start.
    fn read(path: &Path) -> Result<Self, SettingError> {
        let parsed = match read_file(path, MAX_FILE_BYTES) {
            Ok(bytes) => Self::parse(decode(&bytes).as_bytes()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(error.to_string()),
        };
        parsed.map_err(|problem| {
            SettingError::new(
                "users.initial.file",
                format!("`{}`: {problem}", path.display()),
            )
        })
    }

    fn parse(bytes: &[u8]) -> Result<Self, String> {
        // The parser's own message would quote the line, and with it a password.
        let entries: BTreeMap<String, Entry> = toml::from_slice(bytes).map_err(|error| {
            let before = bytes.iter().take(error.span().map_or(0, |span| span.start));
            let line = 1 + before.filter(|&&byte| byte == b'\n').count();
            format!("line {line}: {SYNTAX}")
        })?;
        let mut initial = Self::default();
        for (name, entry) in entries {
            initial.add(&name, &entry.password)?;
            if entry.administrator {
                initial
                    .acls
                    .extend(Acl::administrator(Principal::user(&name).as_str()));
            }
        }
        Ok(initial)
    }

    fn add(&mut self, name: &str, password: &str) -> Result<(), String> {
        if is_reserved(name) {
            return Err(format!("the name {name:?} is reserved: choose another"));
        }
        if password.is_empty() {
            return Err(format!("the password of user {name:?} is empty"));
        }
        let credentials = ScramMechanism::ALL.iter().map(|&mechanism| {
            let (password, salt) = (password.as_bytes(), random_bytes());
            (
                mechanism,
                ScramCredential::from_password(mechanism, password, &salt, MIN_ITERATIONS),
            )
        });
        self.users.push((name.to_owned(), credentials.collect()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn only_administrators_get_acls() {
        let text = b"[a]\r\npassword = 'x'\r\nadministrator = true\r\n[b]\r\npassword = 'y'";
        let initial = InitialUsers::parse(text).unwrap();
        assert_eq!(initial.users.len(), 2);
        assert_eq!(initial.acls, Acl::administrator("User:a"));
    }

    #[test]
    fn an_administrator_closes_no_topic_that_is_open_without_acls() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "[a]\npassword = 'x'\nadministrator = true").unwrap();
        let config = BrokerConfig {
            users_initial_file: Some(file.path().into()),
            allow_everyone_if_no_acl_found: true,
            ..BrokerConfig::default()
        };
        let acls = InitialUsers::of(&config).unwrap().unwrap().acls;
        assert_eq!(
            Vec::from_iter(acls.iter().map(|it| it.resource_type)),
            [ResourceType::Cluster]
        );
    }

    #[test]
    fn an_error_does_not_quote_the_password() {
        for (text, problem) in [
            ("[a]\npassword = hunter2", "line 2"),
            ("a = 'hunter2'", "line 1"),
            ("[a]\n\nhunter2 = true", "line 3"),
            ("[local]\npassword = 'hunter2'", "reserved"),
            ("[a]\npassword = ''", "empty"),
        ] {
            let error = InitialUsers::parse(text.as_bytes()).unwrap_err();
            assert!(
                error.contains(problem) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}
