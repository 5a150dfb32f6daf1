//! Declares the working form of a struct together with its released form.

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
