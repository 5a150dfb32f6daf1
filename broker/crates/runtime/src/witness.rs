//! What a broker shows of its insides to a test that watches on its thread, at the moment at which it happens.
//! Each crate declares its own events. Without debug assertions the calls compile to nothing.

/// Defines `show` and `watch` for one crate's type of events.
#[macro_export]
macro_rules! witness {
    ($sight:ty) => {
        type Witness = std::rc::Rc<dyn Fn($sight)>;

        thread_local! {
            static WITNESS: std::cell::RefCell<Option<Witness>> =
                const { std::cell::RefCell::new(None) };
        }

        /// Builds the event only if a test watches this thread.
        #[inline]
        pub(crate) fn show(sight: impl FnOnce() -> $sight) {
            if cfg!(debug_assertions)
                && let Some(witness) = WITNESS.with_borrow(Clone::clone)
            {
                witness(sight());
            }
        }

        /// The witness is shown all that happens on this thread until the result is dropped.
        pub fn watch(witness: impl Fn($sight) + 'static) -> Watching {
            if !cfg!(debug_assertions) {
                panic!("simulations need debug assertions: use --profile seeds");
            }
            WITNESS.set(Some(std::rc::Rc::new(witness)));
            Watching
        }

        pub struct Watching;

        impl Drop for Watching {
            fn drop(&mut self) {
                WITNESS.take();
            }
        }
    };
}
