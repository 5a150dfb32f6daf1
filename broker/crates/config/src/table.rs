//! One row per setting: the struct's field, its default, its allowed values and its explanation.

use std::fmt;

use super::suggestion::suggest;
use super::{Allowed, ByteSize};

/// One row of the table behind the settings `C`.
pub struct Key<C: 'static> {
    pub name: &'static str,
    /// The broker setting that gives this topic setting its default.
    pub broker_name: Option<&'static str>,
    pub allowed: Allowed,
    /// The explanation, one line of source text per item.
    pub doc: &'static [&'static str],
    pub(crate) set: fn(&mut C, &str) -> Option<()>,
    pub(crate) get: fn(&C) -> String,
}

/// A value outside what its key allows.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
#[error("`{key}` cannot be `{value}`: it must be {allowed}{}", DidYouMean(suggest(.value, .allowed)))]
pub struct InvalidValue {
    pub key: &'static str,
    pub value: String,
    pub allowed: Allowed,
}

/// The optional suggestion at the end of an error message.
pub(super) struct DidYouMean<T>(pub(super) Option<T>);

impl<T: fmt::Display> fmt::Display for DidYouMean<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Some(suggestion) => write!(f, "; did you mean `{suggestion}`?"),
            None => Ok(()),
        }
    }
}

impl<C> Key<C> {
    /// Changes the setting in `config`, which stays unchanged on error.
    pub fn set(&self, config: &mut C, value: &str) -> Result<(), InvalidValue> {
        self.set_as(self.name, config, value)
    }

    /// As [`Key::set`], for a setting that the user knows by another name.
    pub(crate) fn set_as(
        &self,
        key: &'static str,
        config: &mut C,
        value: &str,
    ) -> Result<(), InvalidValue> {
        let plain = self.without_unit(value);
        (self.set)(config, plain.as_deref().unwrap_or(value)).ok_or_else(|| InvalidValue {
            key,
            value: value.to_owned(),
            allowed: self.allowed,
        })
    }

    /// The plain number for `value`, if this is a duration or a size that is declared as an integer
    /// because of its negative sentinels.
    pub(crate) fn without_unit(&self, value: &str) -> Option<String> {
        let units = match (self.allowed, self.name.rsplit('.').next()?) {
            (Allowed::Integer { min: ..0, .. }, "ms") => Allowed::millis(0, u64::MAX),
            (Allowed::Integer { min: ..0, .. }, "bytes") => {
                Allowed::bytes(ByteSize::bytes(0), ByteSize::bytes(u64::MAX))
            }
            _ => return None,
        };
        Some(units.number(value)?.to_string())
    }

    /// The setting's value in the spelling that [`Key::set`] reads.
    pub fn get(&self, config: &C) -> String {
        (self.get)(config)
    }

    /// The explanation as one paragraph.
    pub fn explanation(&self) -> String {
        paragraph(self.doc)
    }
}

/// Lines of a doc comment as one paragraph.
pub(super) fn paragraph(lines: &[&str]) -> String {
    let lines: Vec<&str> = lines.iter().map(|line| line.trim()).collect();
    lines.join(" ")
}

/// Declares a struct of settings and its table of keys.
///
/// Each row reads `"key" => field: Type = default, allowed;`, with `"topic.key" as "broker.key"`
/// where a topic setting takes its default from the broker. A row's doc comment documents the
/// field and becomes the key's explanation.
///
/// A released struct can gain no field, so later rows go into a block `added`. The struct then has
/// all rows, its namesake in the module `released` lacks the added ones, and `Added` has only those.
macro_rules! config_table {
    ($(#[$meta:meta])* pub struct $config:ident { $($rows:tt)* } added { $($added:tt)* }) => {
        config_table! { $(#[$meta])* pub struct $config { $($rows)* $($added)* } }
        config_table! { @parts $config { $($rows)* } { $($added)* } }

        pub(crate) mod released {
            use super::*;

            config_table! { $(#[$meta])* pub struct $config { $($rows)* } }
        }
    };
    (
        @parts $config:ident
        { $($(#$_doc:tt)+ $($_name:literal)as+ => $field:ident: $_type:ty = $($_rest:expr),+;)+ }
        { $($(#$doc:tt)+ $($name:literal)as+ => $added:ident: $type:ty = $default:expr, $allowed:expr;)* }
    ) => {
        /// The settings that the released struct lacks.
        #[derive(Clone, PartialEq, Debug)]
        pub struct Added {
            $($added: $type,)*
        }

        impl Default for Added {
            fn default() -> Self {
                Self { $($added: $default,)* }
            }
        }

        impl $config {
            pub(crate) fn join(released: released::$config, Added { $($added,)* }: Added) -> Self {
                Self { $($field: released.$field,)+ $($added,)* }
            }

            pub(crate) fn split(self) -> (released::$config, Added) {
                let Self { $($field,)+ $($added,)* } = self;
                (released::$config { $($field,)+ }, Added { $($added,)* })
            }
        }
    };
    (
        $(#[$meta:meta])*
        pub struct $config:ident {
            $(
                $(#[doc = $doc:literal])+
                $name:literal $(as $broker_name:literal)? =>
                    $field:ident: $type:ty = $default:expr, $allowed:expr;
            )+
        }
        $(also { $($(#[$extra_meta:meta])* $extra:ident: $extra_type:ty = $extra_default:expr;)+ })?
    ) => {
        $(#[$meta])*
        pub struct $config {
            $(
                $(#[doc = $doc])+
                pub $field: $type,
            )+
            $($($(#[$extra_meta])* pub $extra: $extra_type,)+)?
        }

        // A derived `clone` would be compiled again in each crate that calls it.
        impl Clone for $config {
            fn clone(&self) -> Self {
                Self {
                    $($field: Clone::clone(&self.$field),)+
                    $($($extra: Clone::clone(&self.$extra),)+)?
                }
            }
        }

        impl Default for $config {
            fn default() -> Self {
                Self {
                    $($field: $default,)+
                    $($($extra: $extra_default,)+)?
                }
            }
        }

        impl $config {
            /// Every setting, in the order of the documentation.
            pub const KEYS: &'static [$crate::Key<Self>] = &[$(
                $crate::Key {
                    name: $name,
                    broker_name: {
                        const BROKER_NAMES: &[&str] = &[$($broker_name)?];
                        match BROKER_NAMES {
                            [] => None,
                            [name, ..] => Some(*name),
                        }
                    },
                    allowed: $allowed,
                    doc: &[$($doc),+],
                    set: |config, text| {
                        config.$field =
                            $crate::value::ConfigValue::parse(text, &$allowed)?;
                        Some(())
                    },
                    get: |config| {
                        $crate::value::ConfigValue::text(&config.$field, &$allowed)
                    },
                },
            )+];

            /// The row of the setting `name`.
            pub fn key(name: &str) -> Option<&'static $crate::Key<Self>> {
                Self::KEYS.iter().find(|key| key.name == name)
            }
        }
    };
}

pub(super) use config_table;
