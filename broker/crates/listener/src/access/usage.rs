//! Counts a connection's traffic, for [`corelog_telemetry::clients`].

use std::cell::{Cell, RefCell};

use corelog_protocol::ErrorCode;
use corelog_protocol::native::ClientTraffic;
use corelog_runtime::{Instant, now};
use corelog_telemetry::clients::{Client, Usage};
use corelog_telemetry::metrics::Counter;

use super::Access;

/// A longer name is cut.
const NAME_CHARS_MAX: usize = 128;

#[derive(Default)]
pub(crate) struct UsageCounters {
    pub(crate) requests: Counter,
    produce_bytes: Counter,
    produce_batches: Counter,
    pub(super) fetch_bytes: Counter,
    errors: Counter,
    throttled_us: Counter,
    /// How many of the connection's requests a quota delays, and up to when that is counted.
    throttled: Cell<Option<(u32, Instant)>>,
    software: RefCell<Box<str>>,
    /// Whether requests were counted before those in `requests`.
    had_requests: Cell<bool>,
}

impl UsageCounters {
    #[inline]
    pub(crate) fn count_batch(&self, bytes: usize) {
        self.produce_batches.increment();
        self.produce_bytes.add(bytes as u64);
    }

    /// A connection without a request counts as one, so that a flood of them shows.
    pub(crate) fn count_close(&self) {
        if !self.had_requests.get() && self.requests.get() == 0 {
            self.requests.increment();
        }
    }

    /// Counts the connection as throttled until the result is dropped.
    pub(super) fn begin_throttle(&self) -> impl Drop {
        struct Throttled<'a>(&'a UsageCounters);
        impl Drop for Throttled<'_> {
            fn drop(&mut self) {
                self.0.update_throttled(|it| it - 1);
            }
        }
        self.update_throttled(|it| it + 1);
        Throttled(self)
    }

    fn update_throttled(&self, change: fn(u32) -> u32) {
        let now = now();
        let (requests, since) = self.throttled.get().unwrap_or((0, now));
        self.throttled_us.add((now - since).as_micros() as u64);
        let requests = change(requests);
        self.throttled
            .set((requests > 0).then_some((requests, now)));
    }

    /// The name and version of the client's library.
    pub(crate) fn set_software(&self, software: &str) {
        self.software.replace(cut(software).into());
    }

    pub(crate) fn software(&self) -> String {
        self.software.borrow().to_string()
    }
}

impl Access {
    /// Counts the error of a request or a partition, for the shard and for the client.
    #[inline]
    pub fn record_error(&self, code: ErrorCode) {
        if code != ErrorCode::None {
            let errors = &self.router().metrics().request_errors;
            errors.increment(code.name());
            self.usage.errors.increment();
        }
    }
}

impl Client for Access {
    fn take_usage(&self) -> Usage {
        let usage = &self.usage;
        if usage.throttled.get().is_some() {
            usage.update_throttled(|it| it);
        }
        usage
            .had_requests
            .update(|it| it || usage.requests.get() > 0);
        Usage {
            requests: usage.requests.take(),
            produce_bytes: usage.produce_bytes.take(),
            produce_batches: usage.produce_batches.take(),
            fetch_bytes: usage.fetch_bytes.take(),
            errors: usage.errors.take(),
            throttled_us: usage.throttled_us.take(),
        }
    }

    fn names(&self) -> ClientTraffic {
        let user = self.requester.get().map_or("", |it| it.principal.name());
        let mut client = ClientTraffic::default();
        (client.user, client.client_id) = (Some(cut(user)), Some(cut(&self.client_id())));
        client.address = Some(self.address.to_string());
        client.software = Some(self.usage.software());
        client
    }
}

impl Drop for Access {
    fn drop(&mut self) {
        self.router().clients().remove(self.client_number, self);
    }
}

fn cut(name: &str) -> String {
    name.chars().take(NAME_CHARS_MAX).collect()
}
