//! `users.initial.file`: the users of a cluster that has none.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use corelog_protocol::sasl::{MIN_ITERATIONS, ScramCredential, ScramMechanism};
use corelog_protocol::security::Acl;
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
    /// A missing file has no users, so that it can be deleted after the first start.
    pub(crate) fn read(path: &Path) -> Result<Self, SettingError> {
        let parsed = match read_file(path, MAX_FILE_BYTES) {
            Ok(bytes) => Self::parse(&bytes),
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
            if is_reserved(&name) {
                return Err(format!("the name {name:?} is reserved: choose another"));
            }
            if entry.password.is_empty() {
                return Err(format!("the password of user {name:?} is empty"));
            }
            if entry.administrator {
                initial
                    .acls
                    .extend(Acl::administrator(Principal::user(&name).as_str()));
            }
            let credentials = ScramMechanism::ALL.iter().map(|&mechanism| {
                let (password, salt) = (entry.password.as_bytes(), random_bytes());
                (
                    mechanism,
                    ScramCredential::from_password(mechanism, password, &salt, MIN_ITERATIONS),
                )
            });
            initial.users.push((name, credentials.collect()));
        }
        Ok(initial)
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
