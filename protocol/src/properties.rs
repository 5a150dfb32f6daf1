//! Reads the format of `java.util.Properties`, in which Kafka's brokers and clients are configured.
//!
//! Unlike Java, it trims values, as Kafka does afterwards, and rejects a key that no setting could
//! have: such a line is a mistake, such as the rest of a value that lacks its `\`.

/// A key with its value.
#[derive(PartialEq, Eq, Debug)]
pub struct Property {
    /// The line on which it begins, from 1.
    pub line: usize,
    pub key: String,
    pub value: String,
}

/// Never quotes the line, which may hold a password.
#[derive(PartialEq, Eq, Debug, thiserror::Error)]
pub enum PropertiesError {
    #[error(
        "line {0} is not `name=value`: begin a comment with `#`, and end a line that is continued with `\\`"
    )]
    NoProperty(usize),
    #[error("line {0} has a `\\u` that is no character's code: write a backslash as `\\\\`")]
    Escape(usize),
}

/// The text of a file that a person has saved, without its byte-order mark: UTF-16 by that mark,
/// else UTF-8, else ISO 8859-1, as which Kafka reads properties.
pub fn decode(bytes: &[u8]) -> String {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = bytes.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16_lossy(&units)
    };
    match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => match std::str::from_utf8(rest) {
            Ok(text) => text.to_owned(),
            Err(_) => rest.iter().copied().map(char::from).collect(),
        },
    }
}

/// The properties in the order of the file, repeated keys included.
pub fn parse(text: &str) -> Result<Vec<Property>, PropertiesError> {
    let text = text.replace("\r\n", "\n");
    // Files that were concatenated have a byte-order mark each.
    let is_blank = |c: char| c.is_whitespace() || c == '\u{feff}';
    let lines = text.split(['\n', '\r']);
    let mut lines = (1..).zip(lines.map(|line| line.trim_start_matches(is_blank)));
    let mut properties = Vec::new();
    while let Some((number, mut line)) = lines.next() {
        if line.starts_with(['#', '!']) {
            continue;
        }
        let mut joined = String::new();
        while is_continued(line) {
            joined.push_str(&line[..line.len() - 1]);
            line = lines.next().map_or("", |(_, next)| next);
        }
        joined.push_str(line);
        if !joined.is_empty() {
            properties.push(property(number, &joined)?);
        }
    }
    Ok(properties)
}

/// Whether the line ends in a backslash that is not itself escaped.
fn is_continued(line: &str) -> bool {
    (line.len() - line.trim_end_matches('\\').len()) % 2 == 1
}

fn property(line: usize, text: &str) -> Result<Property, PropertiesError> {
    let end = text.find(|c: char| c == '=' || c == ':' || c.is_whitespace());
    let (key, rest) = text.split_at(end.unwrap_or(text.len()));
    let key = unescape(key).ok_or(PropertiesError::Escape(line))?;
    let is_of_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if key.is_empty() || !key.chars().all(is_of_name) || rest.starts_with("://") {
        return Err(PropertiesError::NoProperty(line));
    }
    let rest = rest.trim_start();
    let value = unescape(rest.strip_prefix(['=', ':']).unwrap_or(rest));
    let value = value
        .ok_or(PropertiesError::Escape(line))?
        .trim()
        .to_owned();
    Ok(Property { line, key, value })
}

fn unescape(text: &str) -> Option<String> {
    // `\u` gives a UTF-16 code unit, which may be half a character.
    let (mut units, mut chars) = (Vec::new(), text.chars());
    while let Some(next) = chars.next() {
        let meant = match next {
            '\\' => match chars.next() {
                Some('u') => {
                    let digit = |code, _| Some(code * 16 + chars.next()?.to_digit(16)?);
                    units.push(u16::try_from((0..4).try_fold(0_u32, digit)?).ok()?);
                    continue;
                }
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\x0c',
                other => other.unwrap_or('\\'),
            },
            plain => plain,
        };
        units.extend_from_slice(meant.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<String, PropertiesError> {
        let shown = |it: &Property| format!("{}:{}={};", it.line, it.key, it.value);
        Ok(parse(text)?.iter().map(shown).collect())
    }

    #[test]
    fn every_way_to_write_a_property_is_read() {
        for (text, expected) in [
            (
                "a=1\nb:2\nc 3\n\td \t= 4 \ne",
                "1:a=1;2:b=2;3:c=3;4:d=4;5:e=;",
            ),
            ("\u{feff}a=1\r\n\r\nb=2\rc=3\r\n", "1:a=1;3:b=2;4:c=3;"),
            ("# a=1\\\nb=2 # kept\n  ! c=3", "2:b=2 # kept;"),
            ("a=1,\\\r\n    2,\\\n #3\nb=4\\", "1:a=1,2,#3;4:b=4;"),
            ("a=1\\\n\nb=2\\\\\nc==:", "1:a=1;3:b=2\\;4:c==:;"),
            (r"a=X\://h\:1\tb\ c", "1:a=X://h:1\tb c;"),
            (r"\u0061=\u00e9\uD83D\uDE00ü", "1:a=é😀ü;"),
        ] {
            assert_eq!(read(text).as_deref(), Ok(expected), "{text:?}");
        }
    }

    #[test]
    fn a_file_is_decoded_as_editors_save_it() {
        for bytes in [
            &b"a\xc3\xa9"[..],
            b"\xef\xbb\xbfa\xc3\xa9",
            b"\xff\xfea\0\xe9\0",
            b"\xfe\xff\0a\0\xe9",
            b"a\xe9",
        ] {
            assert_eq!(decode(bytes), "aé", "{bytes:?}");
        }
    }

    #[test]
    fn a_line_that_is_no_property_is_named() {
        for line in ["[log]", "=1", "OUTSIDE://:9092", "2@b:9093", "// note"] {
            let rejected = read(&format!("a=1\n{line}"));
            assert_eq!(rejected, Err(PropertiesError::NoProperty(2)), "{line}");
        }
        for line in [r"a=C:\users", r"a=\u12", r"a=\uD83D"] {
            assert_eq!(read(line), Err(PropertiesError::Escape(1)), "{line}");
        }
    }
}
