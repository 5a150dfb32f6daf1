//! The settings that have a listener's prefix. Some are secrets.

use std::fmt;
use std::ops::{Deref, DerefMut};

use super::secret::HIDDEN;
use super::{BrokerConfig, Settings};

/// Values by their whole names in lower case.
#[derive(Clone, Default, PartialEq)]
pub struct ListenerOverrides(Settings);

impl ListenerOverrides {
    /// Names and values, with the secrets hidden.
    pub(crate) fn shown(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| {
            let is_hidden = BrokerConfig::is_sensitive(name) && !value.is_empty();
            (name.as_str(), if is_hidden { HIDDEN } else { value })
        })
    }
}

impl fmt::Debug for ListenerOverrides {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.shown()).finish()
    }
}

impl Deref for ListenerOverrides {
    type Target = Settings;

    fn deref(&self) -> &Settings {
        &self.0
    }
}

impl DerefMut for ListenerOverrides {
    fn deref_mut(&mut self) -> &mut Settings {
        &mut self.0
    }
}
