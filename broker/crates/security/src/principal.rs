//! The name under which a client is authorized.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

pub(crate) const ANONYMOUS: &str = "ANONYMOUS";

/// A type and a name, as in `User:alice`. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal(Arc<str>);

impl Principal {
    pub fn user(name: &str) -> Self {
        Self(format!("User:{name}").into())
    }

    /// A client that has not authenticated.
    pub fn anonymous() -> Self {
        Self::user(ANONYMOUS)
    }

    pub fn is_anonymous(&self) -> bool {
        self.0.strip_prefix("User:") == Some(ANONYMOUS)
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The name without the type.
    pub fn name(&self) -> &str {
        self.0.split_once(':').expect("a principal has a type").1
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a principal has a type and a name, as in `User:alice`")]
pub struct InvalidPrincipal;

impl FromStr for Principal {
    type Err = InvalidPrincipal;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.split_once(':') {
            None | Some(("", _) | (_, "")) => Err(InvalidPrincipal),
            Some(_) => Ok(Self(text.into())),
        }
    }
}
