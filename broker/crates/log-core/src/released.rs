//! The public forms of the log's settings and stats, which can gain no field.
//!
//! The broker works with their namesakes, which can. Only the public methods convert between them.

use corelog_config::released::TopicConfig;

pub use crate::options::released_config::LogConfig;
pub use crate::options::released_options::LogOptions;
use crate::partition::{PartitionLog, RetentionRules};
pub use crate::resources::stats::released::LogStats;

/// Declares a struct with all fields, and in the named module its namesake without those in
/// `added`. A conversion from the released struct gives these their defaults.
macro_rules! with_released {
    (
        $(#[$meta:meta])*
        pub struct $name:ident { $($(#[$doc:meta])* pub $field:ident: $type:ty,)+ }
        added { $($(#[$added_doc:meta])* pub $added:ident: $added_type:ty,)* }
        released in $module:ident;
    ) => {
        $(#[$meta])*
        pub struct $name {
            $($(#[$doc])* pub $field: $type,)+
            $($(#[$added_doc])* pub $added: $added_type,)*
        }

        impl $name {
            #[inline]
            pub fn from_released(released: $module::$name) -> Self {
                Self {
                    $($field: released.$field,)+
                    $($added: Self::default().$added,)*
                }
            }

            #[inline]
            pub fn into_released(self) -> $module::$name {
                $module::$name { $($field: self.$field,)+ }
            }
        }

        pub(crate) mod $module {
            #[allow(unused_imports, reason = "the fields may all be numbers")]
            use super::*;

            $(#[$meta])*
            pub struct $name {
                $($(#[$doc])* pub $field: $type,)+
            }
        }
    };
}

pub(crate) use with_released;

impl LogOptions {
    /// The most file descriptors that a shard's logs use with these limits.
    pub fn descriptors(open_files: usize, journal_files: usize) -> usize {
        crate::LogOptions::descriptors(open_files, journal_files)
    }
}

impl Default for LogOptions {
    fn default() -> Self {
        crate::LogOptions::default().into_released()
    }
}

impl Default for LogConfig {
    fn default() -> Self {
        crate::LogConfig::default().into_released()
    }
}

impl From<&TopicConfig> for LogConfig {
    fn from(topic: &TopicConfig) -> Self {
        crate::LogConfig::from(&topic.to_working()).into_released()
    }
}

impl From<&TopicConfig> for RetentionRules {
    fn from(topic: &TopicConfig) -> Self {
        Self::from(&topic.to_working())
    }
}

impl PartitionLog {
    /// Takes new settings. A higher durability or a lower `flush.messages` also applies to what was
    /// appended before.
    pub fn set_config(&self, config: LogConfig) {
        self.reconfigure(crate::LogConfig::from_released(config));
    }
}
