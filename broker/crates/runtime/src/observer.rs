//! Test hooks: a simulation observes internal events synchronously, on the thread that emits them.
//! Each crate declares its own events. Without debug assertions the calls compile to nothing.

/// Defines `emit` and `watch` for one crate's type of events.
#[macro_export]
macro_rules! observer {
    ($event:ty) => {
        type Observer = std::rc::Rc<dyn Fn($event)>;

        thread_local! {
            static OBSERVER: std::cell::RefCell<Option<Observer>> =
                const { std::cell::RefCell::new(None) };
        }

        /// Builds the event only if a test watches this thread.
        #[inline]
        pub(crate) fn emit(event: impl FnOnce() -> $event) {
            if cfg!(debug_assertions)
                && let Some(observer) = OBSERVER.with_borrow(Clone::clone)
            {
                observer(event());
            }
        }

        /// Calls `observer` for each of this thread's events, until the guard is dropped.
        pub fn watch(observer: impl Fn($event) + 'static) -> ObserverGuard {
            if !cfg!(debug_assertions) {
                panic!("simulations need debug assertions: build without --release");
            }
            OBSERVER.set(Some(std::rc::Rc::new(observer)));
            ObserverGuard
        }

        pub struct ObserverGuard;

        impl Drop for ObserverGuard {
            fn drop(&mut self) {
                OBSERVER.take();
            }
        }
    };
}
