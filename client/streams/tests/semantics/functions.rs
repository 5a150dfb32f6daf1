//! The user functions of the topologies and the models. `Fixtures.java` has the same.

pub(super) fn letter(value: &str) -> u8 {
    value.as_bytes()[0]
}

pub(super) fn is_kept(value: &str) -> bool {
    !letter(value).is_multiple_of(3)
}

pub(super) fn other_key(value: &str) -> String {
    char::from(b'a' + letter(value) % 3).into()
}

pub(super) fn foreign_key(value: &str) -> Option<String> {
    (!letter(value).is_multiple_of(7)).then(|| other_key(value))
}

/// None, one or two values.
pub(super) fn copies(value: &str) -> Vec<String> {
    (1..=letter(value) % 3)
        .map(|count| value.repeat(count.into()))
        .collect()
}

pub(super) fn pair<'a>(
    left: impl Into<Option<&'a String>>,
    right: impl Into<Option<&'a String>>,
) -> String {
    [left.into(), right.into()]
        .map(|it| it.map_or("_", String::as_str))
        .concat()
}
