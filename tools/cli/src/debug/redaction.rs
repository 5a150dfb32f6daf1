//! Removes credentials from URLs. Nodes hide the settings that are secrets, but a URL in another
//! setting or in an error may carry one too.

use regex::{Captures, Regex};

/// Hides the user, the password, the query and the fragment of each URL in a JSON `document`.
pub(super) fn redact(document: &str) -> String {
    // It takes an escape sequence whole, and ends with the JSON string.
    let url = Regex::new(r#"://((?:[^\s"\\]|\\.)+)"#).expect("the pattern is valid");
    let redacted = |found: &Captures<'_>| format!("://{}", without_credentials(&found[1]));
    url.replace_all(document, redacted).into_owned()
}

/// A password may hold any character, since an error quotes a malformed URL too.
fn without_credentials(after_scheme: &str) -> String {
    let (user, place) = match after_scheme.rsplit_once('@') {
        Some((before, _)) if before.contains(['?', '#']) => return "[hidden]".to_owned(),
        Some((_, place)) => ("[hidden]@", place),
        None => ("", after_scheme),
    };
    match place.find(['?', '#']) {
        Some(at) => format!("{user}{}[hidden]", &place[..=at]),
        None => format!("{user}{place}"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn urls_lose_their_credentials_and_the_document_stays_json() {
        for (text, expected) in [
            ("https://host?key=a@b", "https://[hidden]"),
            ("s3://bucket/a, 1@host:9190?", "s3://bucket/a, 1@host:9190?"),
            (
                "at http://ann:/p@\"ss@host/a: 403",
                "at http://[hidden]@host/a: 403",
            ),
            ("https://host/keys?key=a\\", "https://host/keys?[hidden]"),
            (
                "a://b#c d://e:f@g?h",
                "a://b#[hidden] d://[hidden]@g?[hidden]",
            ),
        ] {
            let document = |text: &str| json!([text, "next@?"]).to_string();
            assert_eq!(redact(&document(text)), document(expected));
        }
    }
}
