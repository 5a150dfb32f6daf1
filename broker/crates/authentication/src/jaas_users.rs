//! The users that a listener's JAAS configuration lists for PLAIN, as `user_NAME="password"`. They
//! are not stored, so the configuration alone decides who exists.

use std::collections::BTreeMap;

use corelog_config::LoginModules;
use corelog_protocol::sasl::ScramMechanism;

use crate::verifier::is_reserved;
use crate::{LoginError, SettingError, random_bytes};

pub(crate) struct JaasUsers {
    /// Keyed, so that the time of a comparison tells nothing of a password.
    digests: BTreeMap<String, Vec<u8>>,
    digest_key: [u8; 32],
}

impl JaasUsers {
    pub(crate) fn new(modules: &LoginModules) -> Result<Self, SettingError> {
        let mut users = Self {
            digests: BTreeMap::new(),
            digest_key: random_bytes(),
        };
        for (option, password) in modules.options() {
            let Some(name) = option.strip_prefix("user_") else {
                continue;
            };
            if is_reserved(name) {
                let problem = format!("the name {name:?} is reserved: choose another");
                return Err(SettingError::new(&modules.source, problem));
            }
            let digest = users.digest(password);
            users.digests.entry(name.to_owned()).or_insert(digest);
        }
        if users.digests.is_empty() {
            tracing::warn!(
                "{} has no user for PLAIN: add user_NAME=\"password\", or remove the module to accept those of `corelog user create`",
                modules.source
            );
        }
        Ok(users)
    }

    pub(crate) fn verify(&self, user: &str, password: &str) -> Result<(), LoginError> {
        let digest = self.digest(password);
        match self.digests.get(user) {
            Some(expected) if *expected == digest => Ok(()),
            Some(_) => Err(LoginError::WrongJaasPassword {
                user: user.to_owned(),
            }),
            None => Err(LoginError::UnknownJaasUser),
        }
    }

    fn digest(&self, password: &str) -> Vec<u8> {
        ScramMechanism::Sha256.hmac(&self.digest_key, password.as_bytes())
    }
}
