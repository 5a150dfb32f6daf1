use std::fmt;

use super::Allowed;
use super::value::ConfigValue;

/// Shown in place of a secret.
pub(super) const HIDDEN: &str = "[hidden]";

/// A setting's value that is never shown, not in a log, a description or a printed configuration.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    pub fn new(secret: impl Into<String>) -> Self {
        Self(secret.into())
    }

    #[doc(hidden)]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    #[doc(hidden)]
    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

/// Accepts any text, because an error would echo it. Unlike other values, it does not round-trip.
impl ConfigValue for Secret {
    fn parse(text: &str, allowed: &Allowed) -> Option<Self> {
        <String as ConfigValue>::parse(text, allowed).map(Self)
    }

    fn text(&self, _: &Allowed) -> String {
        HIDDEN.to_owned()
    }
}
