//! Reads JAAS login configurations: Kafka's `sasl.jaas.config`, and the files that
//! `java.security.auth.login.config` names.
//!
//! The grammar is that of `javax.security.auth.login.Configuration`. `${...}` is not expanded.
//!
//! ```
//! use corelog_protocol::sasl::{Mechanism, jaas};
//!
//! let modules = jaas::parse_modules(
//!     "org.apache.kafka.common.security.plain.PlainLoginModule required username='alice';",
//! )?;
//! assert_eq!(modules[0].mechanisms(), [Mechanism::Plain]);
//! assert_eq!(modules[0].option("username"), Some("alice"));
//! # Ok::<(), jaas::JaasError>(())
//! ```

#[cfg(test)]
mod tests;
mod tokenizer;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use self::tokenizer::{Token, Tokenizer};
use super::Mechanism;

const CONTROL_FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// A named section of a file, such as `KafkaServer { ... };`.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct LoginContext {
    /// Unique within its file.
    pub name: String,
    /// In the order of the file.
    pub modules: Vec<LoginModule>,
}

/// A Java class with its options, which `Debug` omits.
#[derive(Clone, PartialEq, Eq)]
pub struct LoginModule {
    class: String,
    options: BTreeMap<String, String>,
}

/// A syntax error. It quotes nothing, because any word may be part of a password.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("line {line}: expected {expected}")]
pub struct JaasError {
    line: usize,
    expected: &'static str,
}

/// Reads a value of `sasl.jaas.config`, which has at least one module.
pub fn parse_modules(text: &str) -> Result<Vec<LoginModule>, JaasError> {
    let mut tokens = Tokenizer::new(text);
    let mut modules = Vec::new();
    loop {
        match tokens.read()? {
            Token::End if !modules.is_empty() => return Ok(modules),
            Token::Text(class) => modules.push(LoginModule::parse(class, &mut tokens)?),
            _ => return Err(tokens.error("the class of a login module")),
        }
    }
}

/// Reads the text of a JAAS file.
pub fn parse_file(text: &str) -> Result<Vec<LoginContext>, JaasError> {
    let mut tokens = Tokenizer::new(text);
    let (mut contexts, mut names) = (Vec::new(), BTreeSet::new());
    loop {
        match tokens.read()? {
            Token::End => return Ok(contexts),
            Token::Text(name) if names.insert(name.clone()) => {
                contexts.push(LoginContext::parse(name, &mut tokens)?);
            }
            Token::Text(_) => return Err(tokens.error("a name that no earlier section has")),
            Token::Symbol(_) => return Err(tokens.error("the name of a section")),
        }
    }
}

impl LoginContext {
    fn parse(name: String, tokens: &mut Tokenizer<'_>) -> Result<Self, JaasError> {
        tokens.symbol('{', "`{` after the name of a section")?;
        let mut modules = Vec::new();
        loop {
            match tokens.read()? {
                Token::Symbol('}') => break,
                Token::Text(class) => modules.push(LoginModule::parse(class, tokens)?),
                _ => return Err(tokens.error("the class of a login module, or `}`")),
            }
        }
        tokens.symbol(';', "`;` after `}`")?;
        Ok(Self { name, modules })
    }
}

impl LoginModule {
    /// The full name of the Java class.
    pub fn class(&self) -> &str {
        &self.class
    }

    /// The mechanisms for which Kafka has this class; none for any other class.
    pub fn mechanisms(&self) -> &'static [Mechanism] {
        match self.class.strip_prefix("org.apache.kafka.common.security.") {
            Some("plain.PlainLoginModule") => &[Mechanism::Plain],
            Some("scram.ScramLoginModule") => &[Mechanism::ScramSha256, Mechanism::ScramSha512],
            Some("oauthbearer.OAuthBearerLoginModule") => &[Mechanism::OAuthBearer],
            _ => &[],
        }
    }

    /// An option's value; the last one, if it is repeated.
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    /// Names and values, sorted by name.
    pub fn options(&self) -> impl Iterator<Item = (&str, &str)> {
        self.options.iter().map(|(name, value)| (&**name, &**value))
    }

    fn parse(class: String, tokens: &mut Tokenizer<'_>) -> Result<Self, JaasError> {
        match tokens.read()? {
            Token::Text(flag) if CONTROL_FLAGS.contains(&&*flag.to_ascii_lowercase()) => {}
            Token::Symbol('=') => return Err(tokens.error("`;` only after the last option")),
            _ => return Err(tokens.error("`required` after the class of a login module")),
        }
        let mut options = BTreeMap::new();
        loop {
            let name = match tokens.read()? {
                Token::Symbol(';') => return Ok(Self { class, options }),
                Token::Text(name) => name,
                _ => return Err(tokens.error("`;` after the last option")),
            };
            tokens.symbol('=', "an option of the form name=\"value\"")?;
            let Token::Text(value) = tokens.read()? else {
                return Err(tokens.error("a value in quotes after `=`"));
            };
            options.insert(name, value);
        }
    }
}

impl fmt::Debug for LoginModule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoginModule")
            .field("class", &self.class)
            .finish_non_exhaustive()
    }
}
