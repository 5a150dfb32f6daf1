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

        #[allow(dead_code, reason = "only tests plant canaries")]
        impl Canary {
            /// Runs `run` with this bug.
            pub fn planted<T>(self, run: impl FnOnce() -> T) -> T {
                plant(Some(self));
                let outcome = run();
                plant(None);
                outcome
            }

            /// Asserts that one of the first `seeds` fails in the expected way with this bug, and
            /// passes without it.
            #[track_caller]
            pub fn assert_is_caught<T, F: std::fmt::Debug>(
                self,
                seeds: u64,
                run: impl Fn(u64) -> Result<T, F>,
                is_expected: impl Fn(&F) -> bool,
            ) {
                let shows = |seed: &u64| run(*seed).is_err_and(|fault| is_expected(&fault));
                let Some(seed) = self.planted(|| (0..seeds).find(shows)) else {
                    panic!("no seed shows {self:?}");
                };
                if let Err(fault) = run(seed) {
                    panic!("seed {seed} fails without {self:?} too: {fault:?}");
                }
            }
        }
    };
}
