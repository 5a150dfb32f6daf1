//! The types of the security settings.

use std::fmt;
use std::str::FromStr;

use crate::endpoints::items;
use crate::value::ConfigValue;
use crate::{Allowed, InvalidValue};

const PROTOCOLS: &[&str] = &["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];
const MECHANISMS: &[&str] = &["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "OAUTHBEARER"];
const CLIENT_AUTH: &[&str] = &["none", "requested", "required"];

/// Whether a connection uses TLS, SASL, both or neither.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum SecurityProtocol {
    Plaintext,
    Ssl,
    SaslPlaintext,
    SaslSsl,
}

impl SecurityProtocol {
    pub(crate) const ALLOWED: Allowed =
        Allowed::OptionalText("`PLAINTEXT`, `SSL`, `SASL_PLAINTEXT`, `SASL_SSL`");
    const ALL: [Self; 4] = [
        Self::Plaintext,
        Self::Ssl,
        Self::SaslPlaintext,
        Self::SaslSsl,
    ];

    pub fn of(is_tls: bool, is_sasl: bool) -> Self {
        match (is_tls, is_sasl) {
            (false, false) => Self::Plaintext,
            (true, false) => Self::Ssl,
            (false, true) => Self::SaslPlaintext,
            (true, true) => Self::SaslSsl,
        }
    }

    /// As in a client's `security.protocol`.
    pub fn name(self) -> &'static str {
        PROTOCOLS[self as usize]
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        Some(Self::ALL[position(PROTOCOLS, name)?])
    }
}

impl fmt::Display for SecurityProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ConfigValue for SecurityProtocol {
    fn parse(text: &str, _: &Allowed) -> Option<Self> {
        match text.trim() {
            "" => Some(Self::Plaintext),
            name => Self::named(name),
        }
    }

    fn text(&self, _: &Allowed) -> String {
        self.to_string()
    }
}

/// The security protocols that a port accepts; at least one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SecurityProtocols(u8);

impl SecurityProtocols {
    pub(crate) const ALLOWED: Allowed = Allowed::OptionalText(
        "one or more of `PLAINTEXT`, `SSL`, `SASL_PLAINTEXT`, `SASL_SSL`, separated by commas",
    );

    pub fn contains(self, protocol: SecurityProtocol) -> bool {
        self.0 & Self::from(protocol).0 != 0
    }

    pub fn has_tls(self) -> bool {
        self.contains(SecurityProtocol::Ssl) || self.contains(SecurityProtocol::SaslSsl)
    }

    /// Whether one of them has no TLS.
    pub fn has_cleartext(self) -> bool {
        self.contains(SecurityProtocol::Plaintext) || self.contains(SecurityProtocol::SaslPlaintext)
    }

    pub fn has_sasl(self) -> bool {
        self.contains(SecurityProtocol::SaslPlaintext) || self.contains(SecurityProtocol::SaslSsl)
    }

    /// Whether one of them has TLS or SASL.
    pub fn is_secured(self) -> bool {
        self.has_tls() || self.has_sasl()
    }

    pub(super) fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl From<SecurityProtocol> for SecurityProtocols {
    fn from(protocol: SecurityProtocol) -> Self {
        Self(1 << protocol as u8)
    }
}

/// The SASL mechanisms that a port accepts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SaslMechanisms(u8);

impl SaslMechanisms {
    pub(crate) const ALLOWED: Allowed = Allowed::AnyOf(MECHANISMS);

    pub fn contains(self, name: &str) -> bool {
        self.names().any(|it| it == name)
    }
}

/// Both SCRAM mechanisms.
impl Default for SaslMechanisms {
    fn default() -> Self {
        Self(0b11)
    }
}

/// Reads and writes a set that has one bit for each of `$names`.
macro_rules! set_of_names {
    ($set:ty, $names:expr, $key:literal, $may_be_empty:literal) => {
        impl $set {
            pub fn names(self) -> impl Iterator<Item = &'static str> {
                let all = $names.iter().enumerate();
                all.filter_map(move |(bit, name)| (self.0 & (1 << bit) != 0).then_some(*name))
            }
        }

        impl FromStr for $set {
            type Err = InvalidValue;

            fn from_str(text: &str) -> Result<Self, InvalidValue> {
                bits($names, text).map(Self).ok_or_else(|| InvalidValue {
                    key: $key,
                    value: text.to_owned(),
                    allowed: Allowed::AnyOf($names),
                })
            }
        }

        impl fmt::Display for $set {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&Vec::from_iter(self.names()).join(","))
            }
        }

        impl fmt::Debug for $set {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }

        impl ConfigValue for $set {
            fn parse(text: &str, _: &Allowed) -> Option<Self> {
                match text.trim() {
                    "" if $may_be_empty => Some(Self(0)),
                    _ => text.parse().ok(),
                }
            }

            fn text(&self, _: &Allowed) -> String {
                self.to_string()
            }
        }
    };
}

set_of_names!(SecurityProtocols, PROTOCOLS, "security.protocols", false);
set_of_names!(SaslMechanisms, MECHANISMS, "sasl.enabled.mechanisms", true);

/// Whether TLS clients present a certificate: `ssl.client.auth`.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ClientAuth {
    #[default]
    None,
    /// A client without one is anonymous.
    Requested,
    Required,
}

impl ClientAuth {
    pub(crate) const ALLOWED: Allowed = Allowed::OneOf(CLIENT_AUTH);
}

impl ConfigValue for ClientAuth {
    fn parse(text: &str, _: &Allowed) -> Option<Self> {
        Some([Self::None, Self::Requested, Self::Required][position(CLIENT_AUTH, text)?])
    }

    fn text(&self, _: &Allowed) -> String {
        CLIENT_AUTH[*self as usize].to_owned()
    }
}

fn position(names: &[&str], name: &str) -> Option<usize> {
    names
        .iter()
        .position(|it| it.eq_ignore_ascii_case(name.trim()))
}

fn bits(names: &[&str], list: &str) -> Option<u8> {
    let bits = items(list).try_fold(0_u8, |bits, it| Some(bits | (1 << position(names, it)?)));
    bits.filter(|bits| *bits != 0)
}
