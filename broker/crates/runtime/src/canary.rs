//! Canaries: deliberate bugs that a test enables, to prove that its checks catch them. Without
//! debug assertions `is_planted` is always `false`.

/// Declares a module's canaries. Each thread enables at most one at a time.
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
                panic!("canaries need debug assertions: build without --release");
            }
            PLANTED.set(canary);
        }
    };
}
