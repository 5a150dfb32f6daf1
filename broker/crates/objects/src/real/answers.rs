//! Rejects the HTTP 2xx responses that the `object_store` crate would panic on, or would mistake
//! for a success. No I/O.

use std::collections::HashSet;

use quick_xml::escape::{escape, unescape};
use serde::Deserialize;

use crate::store::is_key;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum WrongAnswer {
    /// S3 sends its status before the work is done, and a later failure in the body.
    #[error("the request to the object store failed after it was accepted")]
    Failed,
    #[error("the object store's response is longer than {0} bytes")]
    TooLong(usize),
    #[error("the answer is not {0}: check that the endpoint is that of an object store")]
    Unexpected(&'static str),
    #[error("the listing is truncated, and does not say where it goes on")]
    Truncated,
    #[error("the object store answered for a key that it was not asked to delete")]
    OtherKey,
    #[error(
        "the fetched credentials have a value that cannot be sent in a request: check the source \
         of the credentials"
    )]
    Credentials,
}

/// A URL has at most 64 KiB, and encoding may triple a value.
const WORD_BYTES_MAX: usize = 16 * 1024;

/// The library puts a credential service's words into headers and URLs, and adds its lifetimes to
/// the clock. It panics if they do not fit.
pub(super) fn credentials(answer: &str) -> Result<(), WrongAnswer> {
    let fits = |it: &str| !it.contains(char::is_control);
    let is_lifetime = |seconds: Option<u64>| seconds.is_none_or(|it| it < 1 << 40);
    let is_valid = match serde_json::from_str::<serde_json::Map<_, _>>(answer) {
        Ok(fields) => fields.iter().all(|(name, value)| {
            let seconds = value.as_u64().or_else(|| value.as_str()?.parse().ok());
            value.as_str().is_none_or(fits)
                && (!name.starts_with("expires") || is_lifetime(seconds))
        }),
        // STS, and the sessions of S3 Express.
        Err(_) if answer.trim_start().starts_with('<') => ["AccessKeyId", "SessionToken"]
            .iter()
            .filter_map(|name| content(answer, name))
            .all(|it| !it.is_empty() && unescape(it).is_ok_and(|it| fits(&it))),
        // The metadata service's token or role name, or no body.
        Err(_) => {
            let is_plain = |it: char| it.is_ascii_alphanumeric() || "+=,.@_/-".contains(it);
            answer.len() <= WORD_BYTES_MAX && answer.chars().all(is_plain)
        }
    };
    is_valid.then_some(()).ok_or(WrongAnswer::Credentials)
}

/// A page without the names that are no keys, on which the library would fail the whole listing.
/// It would also take any other XML, such as an error, for an empty page.
pub(super) fn listing(answer: &str) -> Result<String, WrongAnswer> {
    // The elements of an object and of a prefix, each with that of its name.
    let (object, prefix) = match root(answer) {
        Some("ListBucketResult") => (["Contents", "Key"], ["CommonPrefixes", "Prefix"]),
        Some("EnumerationResults") => (["Blob", "Name"], ["BlobPrefix", "Name"]),
        Some("Error") => return Err(WrongAnswer::Failed),
        _ => return Err(WrongAnswer::Unexpected("a listing")),
    };
    let token = content(answer, "NextContinuationToken");
    if content(answer, "IsTruncated") == Some("true") && token.is_none_or(str::is_empty) {
        return Err(WrongAnswer::Truncated);
    }
    let next = token.or_else(|| content(answer, "NextMarker"));
    let is_whole = root(answer).is_some_and(|it| answer.contains(&format!("</{it}>")));
    if !is_whole || next.is_some_and(|it| it.len() > WORD_BYTES_MAX) {
        return Err(WrongAnswer::Unexpected("a whole listing"));
    }
    let answer = retain(answer, object, is_key);
    let is_prefix = |name: &str| is_key(name.strip_suffix('/').unwrap_or(name));
    Ok(retain(&answer, prefix, is_prefix))
}

/// The library would take a copy whose response was cut off for a success.
pub(super) fn copy(answer: &str) -> Result<(), WrongAnswer> {
    let is_done =
        root(answer) == Some("CopyObjectResult") && answer.contains("</CopyObjectResult>");
    is_done.then_some(()).ok_or(WrongAnswer::Failed)
}

#[derive(Deserialize)]
struct DeleteRequest {
    #[serde(rename = "Object")]
    objects: Vec<Named>,
}

#[derive(Deserialize)]
struct Named {
    #[serde(rename = "Key")]
    key: String,
}

#[derive(Deserialize)]
struct DeleteResult {
    #[serde(rename = "$value", default)]
    outcomes: Vec<Outcome>,
}

#[derive(Deserialize)]
enum Outcome {
    Deleted {},
    #[serde(rename_all = "PascalCase")]
    Error {
        key: String,
        code: String,
        #[serde(default)]
        message: String,
    },
}

/// The answer with only its failures. The library panics on the failure of a key that it has not
/// sent, and does not repeat the request for a key that was throttled.
pub(super) fn s3_delete(request: &str, answer: &str) -> Result<String, WrongAnswer> {
    let unexpected = || WrongAnswer::Unexpected("the result of a delete");
    let result: DeleteResult = match root(answer) {
        Some("Error") => return Err(WrongAnswer::Failed),
        Some("DeleteResult") => quick_xml::de::from_str(answer).map_err(|_| unexpected())?,
        _ => return Err(unexpected()),
    };
    let request: DeleteRequest = quick_xml::de::from_str(request).map_err(|_| unexpected())?;
    let asked: HashSet<_> = request.objects.into_iter().map(|it| it.key).collect();
    // The library needs one outcome, and assumes success for the keys that have none.
    let mut failures = "<DeleteResult><Deleted><Key>-</Key></Deleted>".to_owned();
    for outcome in result.outcomes {
        let Outcome::Error { key, code, message } = outcome else {
            continue;
        };
        if !asked.contains(&key) {
            return Err(WrongAnswer::OtherKey);
        }
        if matches!(&*code, "SlowDown" | "InternalError") {
            return Err(WrongAnswer::Failed);
        }
        let [key, code, message] = [key, code, message].map(escape);
        failures += &format!(
            "<Error><Key>{key}</Key><Code>{code}</Code><Message>{message}</Message></Error>"
        );
    }
    Ok(failures + "</DeleteResult>")
}

/// Azure numbers the parts of a batch from 0, and the library indexes by the answer's numbers.
pub(super) fn azure_delete(request: &str, answer: &str) -> Result<(), WrongAnswer> {
    let numbers = |text: &str| -> Vec<usize> {
        let text = text.to_ascii_lowercase();
        let values = text.split("content-id:").skip(1);
        let values = values.filter_map(|it| it.split_whitespace().next()?.parse().ok());
        values.collect()
    };
    let asked = numbers(request).len();
    let is_asked = numbers(answer).into_iter().all(|it| it < asked);
    is_asked.then_some(()).ok_or(WrongAnswer::OtherKey)
}

/// The name of the first element.
fn root(xml: &str) -> Option<&str> {
    let tag = xml
        .split('<')
        .skip(1)
        .find(|it| !it.starts_with(['?', '!']))?;
    tag.split(|it: char| it.is_whitespace() || "/>".contains(it))
        .next()
}

/// The text of the first `element`. XML escapes every `<` in a text, so a search finds only tags.
fn content<'a>(xml: &'a str, element: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{element}>"))?;
    Some(rest.split_once('<')?.0)
}

/// `xml` without each `element` whose child `name` has a text that is not valid.
fn retain(xml: &str, [element, name]: [&str; 2], is_valid: impl Fn(&str) -> bool) -> String {
    let (open, close) = (format!("<{element}>"), format!("</{element}>"));
    let (mut kept, mut rest) = (String::with_capacity(xml.len()), xml);
    while let Some(start) = rest.find(&open)
        && let Some(length) = rest[start..].find(&close)
    {
        let end = start + length + close.len();
        // A name in another form is left to the library, so that no valid one is ever dropped.
        let text = content(&rest[start..end], name).filter(|it| !it.is_empty());
        let is_kept = text.is_none_or(|it| unescape(it).is_ok_and(|it| is_valid(&it)));
        kept += &rest[..if is_kept { end } else { start }];
        rest = &rest[end..];
    }
    kept + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_that_fit_into_no_request_are_refused() {
        for (answer, is_valid) in [
            ("", true),
            ("AQAE-a_b==", true),
            ("role\n", false),
            ("{\n\"Token\": \"a/b\", \"expires_in\": 3599}", true),
            (r#"{"Token":"a\nb"}"#, false),
            (r#"{"expires_in":18446744073709551615}"#, false),
            ("<R>\n<SessionToken>a</SessionToken></R>", true),
            ("<R><SessionToken>a&#10;b</SessionToken></R>", false),
        ] {
            assert_eq!(credentials(answer).is_ok(), is_valid, "{answer}");
        }
    }

    #[test]
    fn azures_answers_are_checked_like_those_of_s3() {
        let page =
            |blobs| format!("<EnumerationResults><Blobs>{blobs}</Blobs></EnumerationResults>");
        let both = page("<Blob><Name>a//b</Name></Blob><Blob><Name>a/b</Name></Blob>");
        assert_eq!(listing(&both), Ok(page("<Blob><Name>a/b</Name></Blob>")));
        let request = "Content-ID: 0\r\n\r\nContent-ID: 1\r\n";
        assert_eq!(azure_delete(request, "content-id: 1\r\n"), Ok(()));
        let beyond = azure_delete(request, "Content-ID: 2\r\n");
        assert_eq!(beyond, Err(WrongAnswer::OtherKey));
    }
}
