//! Client configuration files, in the format of `kcat -F`.

use std::path::Path;

use super::{ClientConfig, ConfigError};

impl ClientConfig {
    /// Reads a file of `name=value` lines. A line that begins with `#` is a comment. Spaces around
    /// names and values are dropped, and there are no escapes.
    ///
    /// # Errors
    /// [`ConfigError::File`].
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, ConfigError> {
        let path = path.as_ref();
        std::fs::read_to_string(path)
            .map_err(|error| format!("cannot read the client's settings: {error}"))
            .and_then(|text| parse(&text))
            .map_err(|reason| ConfigError::File {
                path: path.to_owned(),
                reason,
            })
    }
}

fn parse(text: &str) -> Result<ClientConfig, String> {
    let is_name = |name: &str| name.bytes().all(|it| it.is_ascii_lowercase() || it == b'.');
    let mut config = ClientConfig::new();
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    for (number, line) in (1..).zip(lines) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        config = match line.split_once('=') {
            Some((name, value)) if is_name(name.trim()) => config.set(name.trim(), value.trim()),
            // The line is not quoted: it may hold a password.
            _ => {
                return Err(format!(
                    "line {number} is not of the form `lower.case.name=value`"
                ));
            }
        };
    }
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_from_windows_is_read_and_a_value_may_hold_any_character() {
        let config = parse("\u{feff}# alice\r\n\r\nsasl.password = a=b #\\c\r\n");
        assert_eq!(
            config,
            Ok(ClientConfig::new().set("sasl.password", "a=b #\\c"))
        );
    }

    #[test]
    fn a_malformed_line_is_named_by_its_number_only() {
        for text in ["\nhunter2", "\nsasl.password: hunter2=="] {
            assert!(parse(text).is_err_and(|it| it.contains("line 2") && !it.contains("hunter2")));
        }
    }
}
