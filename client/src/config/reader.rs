//! Reads typed values from a [`ClientConfig`], and tracks the keys read so that unknown keys can be
//! rejected.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use corelog_collections::DynSort;

use super::{ClientConfig, ConfigError, ConnectionSettings};

/// Reads settings, and rejects the names that were not read.
///
/// Public only for `corelog-streams`. It is not part of the API, and may change in any release.
#[doc(hidden)]
#[derive(Debug)]
pub struct ConfigReader<'a> {
    config: &'a ClientConfig,
    known: Vec<&'static str>,
}

impl<'a> ConfigReader<'a> {
    /// A reader that knows no name yet.
    #[must_use]
    pub fn new(config: &'a ClientConfig) -> Self {
        Self {
            config,
            known: Vec::with_capacity(32),
        }
    }

    pub(super) fn config(&self) -> &'a ClientConfig {
        self.config
    }

    /// The names asked for so far.
    pub(super) fn into_names(self) -> Vec<&'static str> {
        self.known
    }

    /// The settings that every client accepts, as [`ClientConfig::of_connections`].
    pub fn connections(&mut self) -> ClientConfig {
        self.known.extend(ConnectionSettings::names());
        self.config.of_connections()
    }

    /// The text given for a name, if any.
    pub fn text(&mut self, name: &'static str) -> Option<&'a str> {
        self.known.push(name);
        self.config.get(name).map(str::trim)
    }

    /// A whole number within a range.
    ///
    /// # Errors
    /// [`ConfigError::InvalidValue`].
    pub fn number<N>(
        &mut self,
        name: &'static str,
        default: N,
        range: RangeInclusive<N>,
    ) -> Result<N, ConfigError>
    where
        N: FromStr + PartialOrd + Display + Copy,
    {
        let Some(text) = self.text(name) else {
            return Ok(default);
        };
        text.parse::<N>()
            .ok()
            .filter(|number| range.contains(number))
            .ok_or_else(|| ConfigError::InvalidValue {
                name,
                value: text.to_owned(),
                expected: format!("a whole number from {} to {}", range.start(), range.end()),
            })
    }

    /// A time in milliseconds within a range.
    ///
    /// # Errors
    /// [`ConfigError::InvalidValue`].
    pub fn millis(
        &mut self,
        name: &'static str,
        default_ms: u64,
        range_ms: RangeInclusive<u64>,
    ) -> Result<Duration, ConfigError> {
        self.number(name, default_ms, range_ms)
            .map(Duration::from_millis)
    }

    /// One of a fixed set of values.
    ///
    /// # Errors
    /// [`ConfigError::InvalidValue`].
    pub fn choice<T: Copy>(
        &mut self,
        name: &'static str,
        default: T,
        choices: &[(&str, T)],
    ) -> Result<T, ConfigError> {
        let Some(text) = self.text(name) else {
            return Ok(default);
        };
        choices
            .iter()
            .find(|(word, _)| *word == text)
            .map(|(_, value)| *value)
            .ok_or_else(|| {
                let words: Vec<&str> = choices.iter().map(|(word, _)| *word).collect();
                ConfigError::InvalidValue {
                    name,
                    value: text.to_owned(),
                    expected: format!("one of {}", words.join(", ")),
                }
            })
    }

    /// Rejects any key that was never read. `role` names what is configured, such as `producer`.
    ///
    /// # Errors
    /// [`ConfigError::UnknownName`].
    pub fn finish(mut self, role: impl Display) -> Result<(), ConfigError> {
        self.known.dyn_sort_by(Ord::cmp);
        self.known.dedup();
        for (name, _) in self.config.iter() {
            if self.known.binary_search(&name).is_err() {
                return Err(ConfigError::UnknownName {
                    name: name.to_owned(),
                    role: role.to_string(),
                    known: self.known.join(", "),
                });
            }
        }
        Ok(())
    }
}
