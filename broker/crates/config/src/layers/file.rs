//! The layer of the configuration file, which is TOML or a `server.properties`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use super::{ConfigError, ConfigLayers, Dialect, Entry, Origin, key_names};
use crate::kafka;
use crate::properties::{self, Property, decode};

impl ConfigLayers {
    /// Reads `bytes`, the contents of the file at `path`, as TOML or as Java properties.
    ///
    /// A file that is accepted as TOML is TOML. Otherwise it holds properties if its name ends in
    /// `.properties`, or if it has a name that only Kafka uses and no value in quotes.
    pub fn file_of_any_format(&mut self, path: &str, bytes: &[u8]) -> Result<(), ConfigError> {
        let text = decode(bytes);
        let is_properties = Self::new().file(path, &text).is_err()
            && (path.ends_with(".properties") || looks_like_kafkas(&text));
        match is_properties {
            true => self.properties(path, &text),
            false => self.file(path, &text),
        }
    }

    fn properties(&mut self, path: &str, text: &str) -> Result<(), ConfigError> {
        let origin = Origin::File(path.to_owned());
        self.has_file = true;
        let malformed = |message| ConfigError::Properties {
            origin: origin.clone(),
            message,
        };
        let all = properties::parse(text).map_err(|error| malformed(error.to_string()))?;
        let is_setting =
            |it: &Property| key_names().any(|key| key == it.key) || kafka::is_setting(&it.key);
        if !all.is_empty() && !all.iter().any(is_setting) {
            let message = "it has no setting of a broker: name Kafka's `server.properties`";
            return Err(malformed(message.to_owned()));
        }
        // As in Java the last one counts, which scripts that append to the file rely on.
        let mut last = BTreeMap::new();
        for property in &all {
            if let Some(earlier) = last.insert(&property.key, property)
                && earlier.value != property.value
            {
                self.warnings.push(format!(
                    "{path}: `{}` on line {} overrides line {}",
                    property.key, property.line, earlier.line
                ));
            }
        }
        last.into_values().try_for_each(|property| {
            self.set(&Entry {
                origin: origin.clone(),
                dialect: Dialect::Kafka,
                name: property.key.clone(),
                value: property.value.clone(),
            })
        })
    }

    /// Reads `text`, the contents of the TOML file at `path`. `log.segment.bytes` may be written
    /// as one dotted key or in tables.
    pub fn file(&mut self, path: &str, text: &str) -> Result<(), ConfigError> {
        let origin = Origin::File(path.to_owned());
        self.has_file = true;
        let table: toml::Table = text.parse().map_err(|error| ConfigError::Toml {
            origin: origin.clone(),
            message: syntax_error(text, &error),
        })?;
        self.table(&origin, "", &table)
    }

    fn table(
        &mut self,
        origin: &Origin,
        prefix: &str,
        table: &toml::Table,
    ) -> Result<(), ConfigError> {
        for (name, value) in table {
            let key = match prefix {
                "" => name.clone(),
                _ => format!("{prefix}.{name}"),
            };
            match value {
                toml::Value::Table(inner) => self.table(origin, &key, inner)?,
                value => {
                    let text = scalar_text(value).ok_or_else(|| ConfigError::NotAValue {
                        origin: origin.clone(),
                        key: key.clone(),
                    })?;
                    self.set(&Entry {
                        origin: origin.clone(),
                        dialect: Dialect::Corelog,
                        name: key,
                        value: text,
                    })?;
                }
            }
        }
        Ok(())
    }
}

/// Gives only the position, whereas the error's own text quotes a line that may hold a password.
fn syntax_error(text: &str, error: &toml::de::Error) -> String {
    let before = error.span().and_then(|span| text.get(..span.start));
    let position = before.map_or_else(String::new, |before| {
        let line = before.split('\n').count();
        let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
        format!(" at line {line}, column {column}")
    });
    let all = properties::parse(text).unwrap_or_default();
    let hint = match all.iter().any(|it| kafka::is_setting(&it.key)) {
        true => ". If the file holds Java properties, end its name in `.properties`",
        false => "",
    };
    format!("TOML parse error{position}: {}{hint}", error.message())
}

/// Reads a file that a setting or variable names, in the encodings of the configuration file.
pub(crate) fn read_text(path: &Path) -> io::Result<String> {
    const MAX_BYTES: u64 = 4 << 20;
    let mut bytes = Vec::new();
    let size = File::open(path)?
        .take(MAX_BYTES + 1)
        .read_to_end(&mut bytes)?;
    if size as u64 > MAX_BYTES {
        return Err(io::Error::other(format!(
            "the file is larger than {MAX_BYTES} bytes"
        )));
    }
    Ok(decode(&bytes))
}

fn looks_like_kafkas(text: &str) -> bool {
    let all = properties::parse(text).unwrap_or_default();
    text.parse::<toml::Table>().is_err()
        && all.iter().any(|it| kafka::is_setting(&it.key))
        && !all.iter().any(|it| it.value.starts_with(['"', '\'']))
}

fn scalar_text(value: &toml::Value) -> Option<String> {
    match value {
        toml::Value::String(text) => Some(text.clone()),
        toml::Value::Integer(number) => Some(number.to_string()),
        toml::Value::Float(number) => Some(number.to_string()),
        toml::Value::Boolean(truth) => Some(truth.to_string()),
        toml::Value::Array(items) => {
            let items: Option<Vec<String>> = items.iter().map(scalar_text).collect();
            items.map(|items| items.join(","))
        }
        toml::Value::Datetime(_) | toml::Value::Table(_) => None,
    }
}
