//! The settings of TLS and SASL.

use std::error::Error;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use corelog_protocol::sasl::Mechanism;
use corelog_protocol::sasl::jaas::{self, LoginModule};
use futures_util::future::BoxFuture;

use super::security_names::{
    JAAS, MECHANISM, MECHANISM_ALIAS, NEED_PROTOCOL, PASSWORD, PROTOCOL, TLS_OPTIONS, TOKEN_FILE,
    USERNAME,
};
#[cfg(feature = "tls")]
use super::tls::TlsSettings;
use super::{ConfigError, ConfigReader};

#[derive(Clone)]
pub(crate) struct SecuritySettings {
    #[cfg(feature = "tls")]
    pub(crate) tls: Option<Arc<TlsSettings>>,
    pub(crate) sasl: Option<Arc<SaslSettings>>,
}

pub(crate) struct SaslSettings {
    pub(crate) mechanism: Mechanism,
    pub(crate) credentials: Credentials,
    /// Kept because it takes milliseconds to derive, and a client connects to every shard.
    pub(crate) salted_password: Mutex<Option<SaltedPassword>>,
}

pub(crate) enum Credentials {
    Password { username: String, password: String },
    Token(TokenProvider),
}

pub(crate) struct SaltedPassword {
    pub(crate) salt: Vec<u8>,
    pub(crate) iterations: u32,
    pub(crate) bytes: Vec<u8>,
}

type TokenResult = Result<String, Box<dyn Error + Send + Sync>>;
type TokenCallback = dyn Fn() -> BoxFuture<'static, TokenResult> + Send + Sync;

/// The source of OAUTHBEARER tokens. `AssertUnwindSafe` preserves `ClientConfig`'s auto traits.
#[derive(Clone)]
pub(crate) struct TokenProvider(Arc<AssertUnwindSafe<Box<TokenCallback>>>);

impl SecuritySettings {
    pub(super) fn read(keys: &mut ConfigReader<'_>) -> Result<Self, ConfigError> {
        for name in TLS_OPTIONS {
            keys.text(name);
        }
        let mut has_settings = keys.config().token_provider.is_some();
        for name in NEED_PROTOCOL {
            has_settings |= keys.text(name).is_some();
        }
        let protocol = match keys.text(PROTOCOL) {
            Some(protocol) => protocol,
            // The default would send in clear text what was meant to be protected.
            None if has_settings => return Err(ConfigError::MissingValue { name: PROTOCOL }),
            None => "PLAINTEXT",
        };
        let (is_tls, is_sasl) = match protocol.to_ascii_uppercase().as_str() {
            "PLAINTEXT" => (false, false),
            "SSL" => (true, false),
            "SASL_PLAINTEXT" => (false, true),
            "SASL_SSL" => (true, true),
            _ => {
                let expected = "one of PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL";
                return Err(invalid(PROTOCOL, protocol, expected));
            }
        };
        if is_tls && !cfg!(feature = "tls") {
            let expected = "no TLS, unless corelog-client is built with its feature `tls`";
            return Err(invalid(PROTOCOL, protocol, expected));
        }
        Ok(Self {
            #[cfg(feature = "tls")]
            tls: is_tls
                .then(|| TlsSettings::read(keys.config()).map(Arc::new))
                .transpose()?,
            sasl: is_sasl
                .then(|| SaslSettings::read(keys).map(Arc::new))
                .transpose()?,
        })
    }
}

impl fmt::Debug for SecuritySettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SecuritySettings").finish_non_exhaustive()
    }
}

impl SaslSettings {
    fn read(keys: &mut ConfigReader<'_>) -> Result<Self, ConfigError> {
        let config = keys.config();
        let has_own = config.token_provider.is_some() || config.get(PASSWORD).is_some();
        let module = keys
            .text(JAAS)
            .filter(|_| !has_own)
            .map(login_module)
            .transpose()?;
        let of_module = module
            .as_ref()
            .map(LoginModule::mechanisms)
            .unwrap_or_default();
        let mechanism = match keys.text(MECHANISM).or(keys.text(MECHANISM_ALIAS)) {
            None => of_module.last().copied().unwrap_or(Mechanism::ScramSha512),
            Some(text) => text.parse().map_err(|_| {
                let names = Vec::from_iter(Mechanism::ALL.iter().map(|it| it.name()));
                invalid(MECHANISM, text, &format!("one of {}", names.join(", ")))
            })?,
        };
        // Not trimmed: spaces may be part of a password.
        let required = |name| match config.get(name) {
            None | Some("") => Err(ConfigError::MissingValue { name }),
            Some(value) => Ok(value.to_owned()),
        };
        let credential = |name, option| match module.as_ref().map(|it| it.option(option)) {
            Some(None | Some("")) => Err(invalid_jaas(&format!("the option `{option}`"))),
            Some(Some(value)) if config.get(name).is_none() => Ok(value.to_owned()),
            _ => required(name),
        };
        let credentials = match (mechanism, &config.token_provider) {
            (Mechanism::OAuthBearer, Some(provider)) => Credentials::Token(provider.clone()),
            (Mechanism::OAuthBearer, None) => {
                Credentials::Token(TokenProvider::from_file(required(TOKEN_FILE)?.into()))
            }
            _ => Credentials::Password {
                username: credential(USERNAME, "username")?,
                password: credential(PASSWORD, "password")?,
            },
        };
        Ok(Self {
            mechanism,
            credentials,
            salted_password: Mutex::new(None),
        })
    }
}

impl TokenProvider {
    pub(super) fn new<F>(callback: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = TokenResult> + Send + 'static,
    {
        let boxed: Box<TokenCallback> = Box::new(move || Box::pin(callback()));
        Self(Arc::new(AssertUnwindSafe(boxed)))
    }

    fn from_file(path: PathBuf) -> Self {
        Self::new(move || read_token(path.clone()))
    }

    pub(crate) async fn token(&self) -> TokenResult {
        (self.0.0)().await
    }
}

impl PartialEq for TokenProvider {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for TokenProvider {}

async fn read_token(path: PathBuf) -> TokenResult {
    let text =
        |path: &PathBuf| std::fs::read(path).map(|it| corelog_protocol::properties::decode(&it));
    let read = move || match text(&path).as_deref().map(str::trim) {
        Ok("") => Err(format!("{} is empty", path.display())),
        Ok(token) => Ok(token.to_owned()),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    };
    Ok(tokio::task::spawn_blocking(read).await??)
}

fn login_module(text: &str) -> Result<LoginModule, ConfigError> {
    let modules = jaas::parse_modules(text)
        .map_err(|error| invalid_jaas(&format!("JAAS syntax ({error})")))?;
    let Ok([module]) = <[_; 1]>::try_from(modules) else {
        return Err(invalid_jaas("exactly one login module"));
    };
    if module.mechanisms().is_empty() {
        return Err(invalid_jaas(
            "Kafka's PlainLoginModule, ScramLoginModule or OAuthBearerLoginModule",
        ));
    }
    if module
        .option("tokenauth")
        .is_some_and(|it| it.eq_ignore_ascii_case("true"))
    {
        return Err(invalid_jaas("a user's password, not a delegation token"));
    }
    Ok(module)
}

fn invalid_jaas(expected: &str) -> ConfigError {
    invalid(JAAS, "[hidden]", expected)
}

pub(super) fn invalid(name: &'static str, value: &str, expected: &str) -> ConfigError {
    ConfigError::InvalidValue {
        name,
        value: value.to_owned(),
        expected: expected.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::ClientConfig;

    fn read(config: &ClientConfig) -> Result<SecuritySettings, ConfigError> {
        SecuritySettings::read(&mut ConfigReader::new(config))
    }

    #[test]
    fn security_settings_without_a_protocol_are_rejected() {
        for name in ["ssl.ca.location", "ssl.truststore.location", USERNAME, JAAS] {
            let error = read(&ClientConfig::new().set(name, "x")).unwrap_err();
            assert_eq!(error, ConfigError::MissingValue { name: PROTOCOL });
        }
    }

    #[test]
    fn a_password_is_kept_verbatim_and_never_shown() {
        let config = ClientConfig::new()
            .set(PROTOCOL, "sasl_plaintext")
            .set(USERNAME, "alice")
            .set(PASSWORD, " hunter2 ")
            .set("sasl.jaas.config", "password=hunter2");
        let settings = read(&config).unwrap();
        let shown = format!("{config:?} {settings:?}");
        assert!(
            shown.contains("alice") && !shown.contains("hunter2"),
            "{shown}"
        );
        let sasl = settings.sasl.unwrap();
        assert!(
            matches!(&sasl.credentials, Credentials::Password { password, .. } if password == " hunter2 ")
        );
    }

    #[test]
    fn an_unusable_login_module_is_refused_and_not_quoted() {
        let scram =
            "org.apache.kafka.common.security.scram.ScramLoginModule required password=hunter2";
        for (text, words) in [
            (scram.to_owned(), "JAAS syntax"),
            (format!("{scram};"), "`username`"),
            (format!("{scram}; {scram};"), "exactly one"),
            (format!("{scram} tokenauth=true;"), "delegation token"),
            (format!("my.{scram};"), "PlainLoginModule"),
        ] {
            let config = ClientConfig::new()
                .set(PROTOCOL, "SASL_PLAINTEXT")
                .set(JAAS, text);
            let error = format!("{:?}", read(&config).unwrap_err());
            assert!(
                error.contains(words) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }

    #[test]
    fn the_token_provider_is_a_connection_setting() {
        let config = ClientConfig::new()
            .set(PROTOCOL, "SASL_PLAINTEXT")
            .set(MECHANISM, "OAUTHBEARER");
        assert!(read(&config).is_err());
        let config = config.token_provider(|| async { Ok("token".to_owned()) });
        read(&config.of_connections()).unwrap();
    }
}
