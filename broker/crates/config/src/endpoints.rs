use std::fmt;

use super::value::ConfigValue;
use super::{Allowed, ListenAddress, host};

/// With [`NAME_BYTES_MAX`], bounds the size of a broker's registration.
const ENDPOINTS_MAX: usize = 32;
const NAME_BYTES_MAX: usize = 255;

/// Named addresses, as in Kafka's `listeners`: `INSIDE://kafka:19092,OUTSIDE://:9092`. Names are
/// unique and in upper case. A host may be empty.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Endpoints(Vec<(String, ListenAddress)>);

impl Endpoints {
    pub(super) const ALLOWED: Allowed = Allowed::OptionalText(
        "up to 32 of `NAME://HOST:PORT`, separated by commas, with no name twice",
    );

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &ListenAddress)> {
        self.0.iter().map(|(name, address)| (&**name, address))
    }

    /// The address of the listener `name`, in any case.
    pub fn get(&self, name: &str) -> Option<&ListenAddress> {
        let found = self.iter().find(|(it, _)| it.eq_ignore_ascii_case(name));
        found.map(|(_, address)| address)
    }
}

impl fmt::Display for Endpoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, (name, address)) in self.iter().enumerate() {
            let separator = if place == 0 { "" } else { "," };
            write!(f, "{separator}{name}://{address}")?;
        }
        Ok(())
    }
}

impl ConfigValue for Endpoints {
    fn parse(text: &str, _: &Allowed) -> Option<Self> {
        let mut endpoints = Self::default();
        for item in items(text) {
            let (name, address) = item.split_once("://")?;
            let address = match address.strip_prefix(':') {
                Some(port) => ListenAddress::new("", port.parse().ok()?),
                None => ListenAddress::from_text(address)?,
            };
            let is_name = host::is_label(name) && name.len() <= NAME_BYTES_MAX;
            if !is_name || endpoints.get(name).is_some() || endpoints.0.len() == ENDPOINTS_MAX {
                return None;
            }
            endpoints.0.push((name.to_ascii_uppercase(), address));
        }
        Some(endpoints)
    }

    fn text(&self, _: &Allowed) -> String {
        self.to_string()
    }
}

/// The items of a comma-separated list.
pub(super) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|it| !it.is_empty())
}
