//! Planted bugs. The tests that look for crashes, lost records and wrong owners are worth something only if
//! they catch code that cheats. So a test build can make it cheat; every other build compiles the question
//! whether it shall to `false`.

/// The bugs that a test build can plant in one module, one at a time, on its thread.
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
