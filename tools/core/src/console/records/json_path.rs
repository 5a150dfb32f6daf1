//! A path into a JSON document, as in JSONPath or jq: `$.items[0].sku`, `items[*]["a.b"]`.

use crate::json_text::{elements, members, split_value, string};

/// Each step may scan the whole document.
const MAX_STEPS: usize = 32;
/// They have a meaning in other query languages, so they end an unquoted name.
const RESERVED: &str = ".[]=!<>~()?|&*,:'\"{}";

pub(super) struct JsonPath(Vec<Step>);

enum Step {
    /// A member; or, of an array, the element of that number or else that member of any element.
    Name(Vec<u8>),
    Any,
}

impl JsonPath {
    /// Parses the path that starts `text`, and returns what follows it.
    pub(super) fn parse(text: &str) -> Option<(Self, &str)> {
        if let Some(plain) = Self::parse_plain(text) {
            return Some(plain);
        }
        let after_root = text
            .strip_prefix('$')
            .filter(|it| !it.starts_with(is_in_name));
        let (mut steps, mut rest) = (Vec::new(), after_root.unwrap_or(text));
        while steps.len() <= MAX_STEPS {
            let after_dot = rest.strip_prefix('.');
            let start = after_dot.unwrap_or(rest);
            let (step, after) = match start.strip_prefix('[') {
                Some(inner) => subscript(inner.trim_start())?,
                None if after_dot.is_some() || rest.len() == text.len() => step(start)?,
                None => return Some((Self(steps), rest)),
            };
            steps.push(step);
            rest = after;
        }
        None
    }

    /// Before an operator, names with spaces or punctuation need no quotes: `first name=Ann`.
    fn parse_plain(text: &str) -> Option<(Self, &str)> {
        let (path, rest) = text.split_at(text.find(['=', '!', '<', '>'])?);
        let path = path.trim_end();
        let names: Vec<&str> = path.strip_prefix("$.").unwrap_or(path).split('.').collect();
        let is_plain = path.contains([' ', ':', ',', '(', ')', '{', '}'])
            && !path.contains(['[', ']', '"', '\'', '*', '~', '|', '&'])
            && !path.contains("()")
            && !names.contains(&"")
            && names.len() <= MAX_STEPS;
        let steps = names.iter().map(|it| Step::Name(it.as_bytes().to_vec()));
        is_plain.then(|| (Self(steps.collect()), rest))
    }

    /// Whether any value at this path passes `test`.
    pub(super) fn any(&self, json: &[u8], test: &dyn Fn(&[u8]) -> bool) -> bool {
        any(&self.0, json, test)
    }
}

fn is_in_name(letter: char) -> bool {
    !letter.is_whitespace() && !RESERVED.contains(letter)
}

fn step(text: &str) -> Option<(Step, &str)> {
    if let Some(rest) = text.strip_prefix('*') {
        return Some((Step::Any, rest));
    }
    let (name, rest) = quoted(text).or_else(|| {
        let (name, rest) = text.split_at(text.find(|it| !is_in_name(it)).unwrap_or(text.len()));
        (!name.is_empty()).then(|| (name.into(), rest))
    })?;
    Some((Step::Name(name), rest))
}

fn subscript(text: &str) -> Option<(Step, &str)> {
    let (step, rest) = match text.chars().next()? {
        ']' => (Step::Any, text),
        '-' => return None,
        _ => step(text)?,
    };
    Some((step, rest.trim_start().strip_prefix(']')?))
}

/// Splits off a JSON string, or a text in single quotes.
pub(super) fn quoted(text: &str) -> Option<(Vec<u8>, &str)> {
    if let Some(inner) = text.strip_prefix('\'') {
        let (content, rest) = inner.split_once('\'')?;
        return Some((content.into(), rest));
    }
    let (value, rest) = split_value(text.as_bytes())?;
    Some((string(value)?, str::from_utf8(rest).ok()?))
}

fn any(steps: &[Step], json: &[u8], test: &dyn Fn(&[u8]) -> bool) -> bool {
    let Some((step, rest)) = steps.split_first() else {
        return test(json);
    };
    let descend = |child| any(rest, child, test);
    let Step::Name(name) = step else {
        return elements(json)
            .chain(members(json).map(|it| it.1))
            .any(descend);
    };
    let member = |object| members(object).find(|it| it.0 == *name).map(|it| it.1);
    match str::from_utf8(name).ok().and_then(|it| it.parse().ok()) {
        _ if json.starts_with(b"{") => member(json).is_some_and(descend),
        Some(index) => elements(json).nth(index).is_some_and(descend),
        None => elements(json).filter_map(member).any(descend),
    }
}
