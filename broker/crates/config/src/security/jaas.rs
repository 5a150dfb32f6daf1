//! Finds a listener's JAAS login modules as Kafka does: in its `sasl.jaas.config`, else in the JAAS
//! file's section `LISTENER.KafkaServer`, else in `KafkaServer`.

use corelog_protocol::sasl::Mechanism;
use corelog_protocol::sasl::jaas::{self, LoginContext, LoginModule};

use super::login::mechanism_override_name;
use crate::layers::read_text;
use crate::{BrokerConfig, Secret};

pub(crate) const JAAS_CONFIG: &str = "sasl.jaas.config";
const SERVER: &str = "KafkaServer";
/// It serves only GSSAPI, which cannot be enabled.
const KERBEROS: &str = "com.sun.security.auth.module.Krb5LoginModule";

/// The contents of `sasl.jaas.file`. An error counts only if a listener needs the file.
#[derive(Clone, PartialEq, Debug)]
pub struct JaasFile {
    /// For messages.
    source: String,
    contexts: Result<Vec<LoginContext>, String>,
}

/// Kafka's own login modules for one listener and mechanism.
#[derive(Debug)]
pub struct LoginModules {
    /// The setting or the file's section, for messages.
    pub source: String,
    modules: Vec<LoginModule>,
}

impl LoginModules {
    /// Of two options with one name, the first counts.
    pub fn options(&self) -> impl Iterator<Item = (&str, &str)> {
        self.modules.iter().flat_map(LoginModule::options)
    }

    pub fn option(&self, name: &str) -> Option<&str> {
        self.modules.iter().find_map(|it| it.option(name))
    }
}

#[doc(hidden)]
impl BrokerConfig {
    /// Must precede [`BrokerConfig::validate`].
    pub fn read_jaas_file(&mut self) {
        let path = self.sasl_jaas_file.as_ref().filter(|_| self.uses_sasl());
        self.jaas_file = path.map(|path| JaasFile {
            source: format!("JAAS file `{}`", path.display()),
            contexts: read_text(path)
                .map_err(|error| error.to_string())
                .and_then(|text| jaas::parse_file(&text).map_err(|error| error.to_string())),
        });
    }

    /// `None` if JAAS has no module for the mechanism there.
    pub fn login_modules(
        &self,
        listener: Option<&str>,
        mechanism: Mechanism,
    ) -> Result<Option<LoginModules>, String> {
        let name = listener.map(|it| mechanism_override_name(it, mechanism, JAAS_CONFIG));
        let setting = name.and_then(|it| self.listener_overrides.get_key_value(&it));
        let (source, mut modules) = match (setting.filter(|it| !it.1.is_empty()), &self.jaas_file) {
            (Some((name, text)), _) => {
                let modules = jaas::parse_modules(text).map_err(|it| format!("`{name}`: {it}"))?;
                (format!("`{name}`"), modules)
            }
            (None, Some(file)) => match file.context_of(listener)? {
                Some(it) => (
                    format!("{}, section {}", file.source, it.name),
                    it.modules.clone(),
                ),
                None if mechanism != Mechanism::Plain => return Ok(None),
                None => {
                    let source = &file.source;
                    return Err(format!(
                        "{source} has no section {SERVER}: add it, with PLAIN's users"
                    ));
                }
            },
            (None, None) => return Ok(None),
        };
        let is_foreign = |it: &&LoginModule| it.mechanisms().is_empty() && it.class() != KERBEROS;
        if let Some(module) = modules.iter().find(is_foreign) {
            return Err(format!(
                "{source}: the Java class {} cannot be loaded, so its checks would not be made: \
                 use Kafka's own login module for {mechanism}",
                module.class()
            ));
        }
        modules.retain(|it| it.mechanisms().contains(&mechanism));
        let found = LoginModules { source, modules };
        if let Some(problem) = found
            .options()
            .find_map(|(name, value)| problem_of(name, value))
        {
            return Err(format!("{}: {problem}", found.source));
        }
        Ok(Some(found).filter(|it| !it.modules.is_empty()))
    }

    /// The password with which Kafka's node would log in on the listener.
    pub fn jaas_password(&self, listener: &str) -> Option<Secret> {
        Mechanism::ALL.iter().find_map(|&mechanism| {
            let modules = self.login_modules(Some(listener), mechanism).ok()??;
            modules
                .option("password")
                .filter(|it| !it.is_empty())
                .map(Secret::new)
        })
    }
}

impl JaasFile {
    fn context_of(&self, listener: Option<&str>) -> Result<Option<&LoginContext>, String> {
        let contexts = self.contexts.as_ref();
        let contexts = contexts.map_err(|problem| format!("{}: {problem}", self.source))?;
        let named = |name: &str| contexts.iter().find(|it| it.name == name);
        let own = listener.and_then(|it| named(&format!("{}.{SERVER}", it.to_ascii_lowercase())));
        Ok(own.or_else(|| named(SERVER)))
    }
}

fn problem_of(option: &str, value: &str) -> Option<String> {
    let is_password = option == "password" || option.starts_with("user_");
    if is_password
        && value
            .split_once("${")
            .is_some_and(|(_, rest)| rest.contains('}'))
    {
        return Some(format!(
            "{option} has a placeholder, `${{...}}`, which would not be replaced: write the password itself"
        ));
    }
    option.starts_with("unsecuredValidator").then(|| {
        format!("{option} would not be checked, because only signed tokens are accepted: remove it")
    })
}
