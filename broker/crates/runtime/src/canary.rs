//! Planted bugs. The tests that look for crashes, lost records and wrong owners are worth something only if
//! they catch code that cheats. So a debug build can make it cheat; every other build compiles the question
//! whether it shall to `false`.

/// The bugs that a debug build can plant in one module, one at a time, on its thread.
#[macro_export]
macro_rules! canaries {
    ($($(#[$what:meta])* $bug:ident,)+) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Canary {
            $($(#[$what])* $bug,)+
        }

        thread_local! {
            static PLANTED: std::cell::Cell<Option<Canary>> = const { std::cell::Cell::new(None) };
        }

        #[inline]
        pub fn is_planted(canary: Canary) -> bool {
            cfg!(debug_assertions) && PLANTED.get() == Some(canary)
        }

        pub fn plant(canary: Option<Canary>) {
            if !cfg!(debug_assertions) {
                panic!("canaries need debug assertions: use --profile seeds");
            }
            PLANTED.set(canary);
        }
    };
}
