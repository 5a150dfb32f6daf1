//! Client configuration files: those of `kcat -F`, and Java's properties.
//!
//! The two disagree on backslashes, which a password may contain. So a file is read literally unless
//! it shows that it is Java's.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use corelog_protocol::properties::{self, PropertiesError};

use super::security_names::{CA, CERTIFICATE, JAAS, KEY, PASSWORD, TOKEN_FILE};
use super::{ClientConfig, ConfigError};

const FILE_BYTES_MAX: u64 = 16 << 20;

impl ClientConfig {
    /// Reads a file of `name=value` lines. A line that begins with `#` is a comment. Spaces around
    /// names and values are dropped, and there are no escapes.
    ///
    /// A file with other lines, or with Java's names for credentials (`sasl.jaas.config`,
    /// `ssl.truststore.*`, `ssl.keystore.*`) in place of librdkafka's, is read as Java's properties,
    /// with escapes and continued lines.
    ///
    /// # Errors
    /// [`ConfigError::File`].
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, ConfigError> {
        let path = path.as_ref();
        read_bounded(path)
            .map_err(|error| format!("cannot read the client's settings: {error}"))
            .and_then(|bytes| parse(&properties::decode(&bytes)))
            .map_err(|reason| ConfigError::File {
                path: path.to_owned(),
                reason,
            })
    }
}

pub(super) fn read_bounded(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?
        .take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!(
            "the file has more than {} MiB",
            FILE_BYTES_MAX >> 20
        )));
    }
    Ok(bytes)
}

fn parse(text: &str) -> Result<ClientConfig, String> {
    match parse_literally(text).filter(|it| !is_for_java(it)) {
        Some(config) => Ok(config),
        None => parse_properties(text).map_err(|error| error.to_string()),
    }
}

fn parse_literally(text: &str) -> Option<ClientConfig> {
    // Java also ends a line at a lone carriage return.
    if !text.contains('\n') && text.trim().contains('\r') {
        return None;
    }
    let is_of_name = |it: u8| it.is_ascii_alphanumeric() || b"._-".contains(&it);
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    let mut lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.try_fold(ClientConfig::new(), |config, line| {
        let (name, value) = line.split_once('=')?;
        let name = name.trim();
        name.bytes()
            .all(is_of_name)
            .then(|| config.set(name, value.trim()))
    })
}

fn is_for_java(literal: &ClientConfig) -> bool {
    let librdkafkas = [CA, CERTIFICATE, KEY, PASSWORD, TOKEN_FILE];
    let has_librdkafkas = librdkafkas.iter().any(|it| literal.get(it).is_some());
    literal.iter().any(|(name, value)| match name {
        // librdkafka has these names too.
        "bootstrap.servers" => !has_librdkafkas && value.contains('\\'),
        _ if name.starts_with("ssl.keystore.") => !has_librdkafkas,
        _ if name == JAAS || name.starts_with("ssl.truststore.") => {
            !has_librdkafkas || value.contains('\\')
        }
        _ => false,
    })
}

fn parse_properties(text: &str) -> Result<ClientConfig, PropertiesError> {
    let mut config = ClientConfig::new();
    for property in properties::parse(text)? {
        // A lone word is the rest of the line before, perhaps of a password.
        if property.value.is_empty() && !property.key.contains('.') {
            return Err(PropertiesError::NoProperty(property.line));
        }
        config = config.set(property.key, property.value);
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
    fn a_backslash_is_an_escape_only_in_a_file_for_java() {
        for (text, name, value) in [
            ("sasl.password=a\\\nlog_level=3", PASSWORD, "a\\"),
            ("client.id=a\\b", "client.id", "a\\b"),
            (
                "sasl.password=a\\b\nssl.keystore.location=k",
                PASSWORD,
                "a\\b",
            ),
            (
                "\u{feff}sasl.jaas.config=M \\\r\n  a=\"\\u00e9\";\r\n",
                JAAS,
                "M a=\"é\";",
            ),
            ("ssl.ca.location=c\nsasl.jaas.config=a\\=b", JAAS, "a=b"),
            (
                "ssl.keystore.location=k\nssl.key.password=a\\\\b",
                "ssl.key.password",
                "a\\b",
            ),
            ("bootstrap.servers=a\\:1", "bootstrap.servers", "a:1"),
            ("! note\nsasl.password: a==", PASSWORD, "a=="),
            ("# note\rsasl.password=a\r", PASSWORD, "a"),
        ] {
            assert_eq!(parse(text).expect(text).get(name), Some(value), "{text}");
        }
    }

    #[test]
    fn a_file_without_an_end_is_refused() {
        assert!(
            ClientConfig::from_file("/dev/zero").is_err_and(|it| it.to_string().contains("16 MiB"))
        );
    }

    proptest::proptest! {
        #![proptest_config(proptest::test_runner::Config {
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..Default::default()
        })]

        #[test]
        fn librdkafkas_password_is_read_literally(password in r"[\\un0=:#!é]{1,12}") {
            let read = parse(&format!("sasl.password={password}\nacks=1"));
            assert_eq!(read, Ok(ClientConfig::new().set(PASSWORD, password).set("acks", 1)));
        }

        #[test]
        fn no_text_makes_the_parser_panic(text in r"(sasl\.jaas\.config|\\u|[\\d80=:#é \r\n]){0,30}") {
            let _ = parse(&text);
        }
    }

    #[test]
    fn a_malformed_line_is_named_by_its_number_only() {
        for text in ["\nhunter2", "\n[hunter2]", "\nsasl.jaas.config=\\uhunter2"] {
            assert!(parse(text).is_err_and(|it| it.contains("line 2") && !it.contains("hunter2")));
        }
    }
}
