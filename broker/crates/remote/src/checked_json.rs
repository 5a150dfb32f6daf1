//! A JSON file with a version and a checksum. Without the checksum, one flipped bit in an offset
//! would make a restore skip records. `broker/docs/on_disk_format.md` shows the form.

use bytes::Bytes;
use crc32c::crc32c;
use serde::Serialize;
use serde::de::DeserializeOwned;

const VERSION: u32 = 1;
const BEFORE_VERSION: &str = "{\"version\":";
const END: &str = "}\n";

/// Why a snapshot or a file of groups' offsets cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FileError {
    #[error("the file is damaged: {0}")]
    Damaged(String),
    #[error("the file has version {0}, which needs a newer Corelog")]
    UnknownVersion(u32),
    #[error("the file was moved here from {0}, and is valid only there")]
    Misplaced(String),
}

pub(crate) fn encode(content: &impl Serialize) -> Bytes {
    let content = serde_json::to_string(content).expect("all keys of maps are strings");
    let crc = crc32c(content.as_bytes());
    format!("{BEFORE_VERSION}{VERSION},\"crc32c\":{crc},\"content\":{content}{END}").into()
}

/// Unknown fields of the content are ignored.
pub(crate) fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, FileError> {
    let damaged = |how: &str| FileError::Damaged(how.to_owned());
    let (version, crc, content) = split(bytes).ok_or_else(|| {
        damaged("the version and checksum that enclose its contents are malformed")
    })?;
    if crc32c(content.as_bytes()) != crc {
        return Err(damaged("the file fails its checksum"));
    }
    if version != VERSION {
        return Err(FileError::UnknownVersion(version));
    }
    serde_json::from_str(content).map_err(|error| damaged(&error.to_string()))
}

/// Reads the file that was found at `key`, which must be the key that its content names.
pub(crate) fn parse_at<T: DeserializeOwned>(
    bytes: &[u8],
    key: &str,
    key_of: fn(&T) -> String,
) -> Result<T, FileError> {
    let file = parse(bytes)?;
    match key_of(&file) {
        own if own == key => Ok(file),
        own => Err(FileError::Misplaced(own)),
    }
}

fn split(bytes: &[u8]) -> Option<(u32, u32, &str)> {
    let rest = str::from_utf8(bytes).ok()?.strip_prefix(BEFORE_VERSION)?;
    let (version, rest) = rest.split_once(",\"crc32c\":")?;
    let (crc, rest) = rest.split_once(",\"content\":")?;
    Some((
        version.parse().ok()?,
        crc.parse().ok()?,
        rest.strip_suffix(END)?,
    ))
}

/// For `#[serde(with)]`: an id as people see it elsewhere.
pub(crate) mod as_text {
    use std::fmt::Display;
    use std::str::FromStr;

    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(id: &impl Display, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(id)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>, T: FromStr<Err: Display>>(
        from: D,
    ) -> Result<T, D::Error> {
        String::deserialize(from)?.parse().map_err(D::Error::custom)
    }
}
