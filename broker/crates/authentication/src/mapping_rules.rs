//! `ssl.principal.mapping.rules` (KIP-371): the first rule that matches a whole subject gives the
//! user name.

use regex::Regex;

use crate::SettingError;

const SYNTAX: &str =
    "expected DEFAULT or RULE:pattern/replacement/ with an optional L or U, separated by commas";

pub(crate) struct MappingRules(Vec<Rule>);

enum Rule {
    Default,
    Replace {
        /// `pattern`, anchored at both ends.
        whole: Regex,
        pattern: Regex,
        replacement: String,
        convert_case: fn(&str) -> String,
    },
}

impl Default for MappingRules {
    fn default() -> Self {
        Self(vec![Rule::Default])
    }
}

impl MappingRules {
    pub(crate) fn parse(mut text: &str) -> Result<Self, SettingError> {
        let mut rules = Vec::new();
        loop {
            text = text.trim_start_matches(|c: char| c == ',' || c.is_whitespace());
            if text.is_empty() {
                return Ok(if rules.is_empty() {
                    Self::default()
                } else {
                    Self(rules)
                });
            }
            let (rule, rest) = Rule::parse(text).map_err(|problem| {
                let problem = format!("rule {}: {problem}", rules.len() + 1);
                SettingError::new("ssl.principal.mapping.rules", problem)
            })?;
            rules.push(rule);
            text = rest;
        }
    }

    pub(crate) fn apply(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(subject.to_owned()),
            Rule::Replace {
                whole,
                pattern,
                replacement,
                convert_case,
            } => whole
                .is_match(subject)
                .then(|| convert_case(&pattern.replace_all(subject, replacement.as_str()))),
        })
    }
}

impl Rule {
    /// Returns the first rule and the text after it.
    fn parse(text: &str) -> Result<(Self, &str), String> {
        if let ("DEFAULT", rest) = split_at_comma(text) {
            return Ok((Self::Default, rest));
        }
        let (pattern, rest) = text
            .strip_prefix("RULE:")
            .and_then(split_at_slash)
            .ok_or(SYNTAX)?;
        let (replacement, rest) = split_at_slash(rest).ok_or(SYNTAX)?;
        let (case, rest) = split_at_comma(rest);
        let convert_case: fn(&str) -> String = match case {
            "" => str::to_owned,
            "L" => str::to_lowercase,
            "U" => str::to_uppercase,
            _ => return Err(SYNTAX.to_owned()),
        };
        let compile = |pattern: &str| Regex::new(pattern).map_err(|error| error.to_string());
        let pattern = compile(pattern)?;
        let rule = Self::Replace {
            whole: compile(&format!(r"\A(?:{pattern})\z"))?,
            replacement: translate_replacement(replacement, &pattern).ok_or(
                r"the replacement names a group that the pattern lacks; write \$ for a dollar sign",
            )?,
            pattern,
            convert_case,
        };
        Ok((rule, rest))
    }
}

fn split_at_comma(text: &str) -> (&str, &str) {
    let (first, rest) = text.split_once(',').unwrap_or((text, ""));
    (first.trim(), rest)
}

/// Splits at the first slash that no backslash escapes.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    text.split_once(|c: char| {
        let is_end = c == '/' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_end
    })
}

/// Converts Java's replacement syntax to that of `regex`, which would take `$1_a` for a group's
/// name. `None` if a group does not exist.
fn translate_replacement(java: &str, pattern: &Regex) -> Option<String> {
    let mut translated = String::new();
    let mut chars = java.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '\\' => match chars.next()? {
                '$' => translated.push_str("$$"),
                literal => translated.push(literal),
            },
            '$' if chars.next_if_eq(&'{').is_some() => {
                let name: String = chars.by_ref().take_while(|&c| c != '}').collect();
                let group = pattern.capture_names().position(|it| it == Some(&name))?;
                translated.push_str(&format!("${{{group}}}"));
            }
            '$' => {
                let exists = |group: &u32| (*group as usize) < pattern.captures_len();
                let mut group = chars.next()?.to_digit(10).filter(exists)?;
                while let Some(digit) = chars.peek().and_then(|c| c.to_digit(10))
                    && exists(&(group * 10 + digit))
                {
                    group = group * 10 + digit;
                    chars.next();
                }
                translated.push_str(&format!("${{{group}}}"));
            }
            literal => translated.push(literal),
        }
    }
    Some(translated)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use proptest::proptest;

    use super::*;

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_gives_the_name() {
        for (rules, name) in [
            ("DEFAULT", Some("CN=Ann,OU=a/b")),
            ("RULE:^CN=(.*?),OU=.*$/$1/", Some("Ann")),
            (
                "RULE:CN=(.*),OU=(.*)/$1_at_$2/U,DEFAULT",
                Some("ANN_AT_A/B"),
            ),
            (
                r"RULE:x/y/ , RULE:CN=(.*),OU=a\/b/\$\/$10/L",
                Some("$/ann0"),
            ),
            ("RULE:CN=(?<name>[^,]+).*/${name}/", Some("Ann")),
            ("RULE:CN=Ann|x/admin/", None),
            ("RULE:CN=Ann/admin/,DEFAULT", Some("CN=Ann,OU=a/b")),
        ] {
            let found = MappingRules::parse(rules).unwrap().apply("CN=Ann,OU=a/b");
            assert_eq!(found.as_deref(), name, "{rules}");
        }
    }

    #[test]
    fn a_bad_rule_is_named() {
        for (rules, problem) in [
            ("default", "rule 1: expected"),
            ("DEFAULT,RULE:a/b", "rule 2: expected"),
            ("RULE:a/b/X", "expected"),
            ("RULE:(?!a).*/b/", "look-around"),
            ("RULE:(a)/$2/", "group"),
        ] {
            let error = MappingRules::parse(rules).err().unwrap().to_string();
            assert!(error.contains(problem), "{error}");
        }
    }

    proptest! {
        #[test]
        fn no_rule_causes_a_panic(rules in r"RULE:(\(\.\*\)|[aü\\/]){0,3}/[$01{}ü\\]{0,4}/[LU,ü]{0,2}", subject in ".{0,6}") {
            if let Ok(rules) = MappingRules::parse(&rules) {
                rules.apply(&subject);
            }
        }
    }
}
