//! Canaries: deliberate bugs that prove that the simulations can fail. A test plants one and
//! expects to detect data loss or another violation. Outside test builds, `is_planted` is a
//! constant `false`.

/// Declares a module's canaries. At most one of them is planted at a time, per thread.
macro_rules! canaries {
    ($($(#[$what:meta])* $bug:ident,)+) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Canary {
            $($(#[$what])* $bug,)+
        }

        #[cfg(test)]
        thread_local! {
            static PLANTED: std::cell::Cell<Option<Canary>> = const { std::cell::Cell::new(None) };
        }

        #[cfg(test)]
        pub(crate) fn is_planted(canary: Canary) -> bool {
            PLANTED.get() == Some(canary)
        }

        #[cfg(test)]
        pub(crate) fn plant(canary: Option<Canary>) {
            PLANTED.set(canary);
        }

        #[cfg(not(test))]
        pub(crate) const fn is_planted(_: Canary) -> bool {
            false
        }
    };
}

pub(crate) use canaries;
