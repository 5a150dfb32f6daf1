//! A timeline of injected faults and broker warnings, printed when a run fails.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display, Write};
use std::net::IpAddr;
use std::sync::{Arc, LazyLock, Mutex};

use corelog_runtime::sim::{World, unmetered};
use corelog_telemetry::loggers::{filter_from_env, with_targets};
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::subscriber::DefaultGuard;
use tracing::{Dispatch, Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::{Layer, registry};

/// How many repeats of one machine's warning are recorded.
const REPEATS_MAX: u32 = 3;

/// Clones share the entries.
#[derive(Clone, Default)]
pub(super) struct EventLog(Arc<Mutex<Entries>>);

#[derive(Default)]
struct Entries {
    lines: Vec<String>,
    /// How often each machine has logged each line.
    logged: BTreeMap<(IpAddr, Level, String), u32>,
}

impl EventLog {
    pub(super) fn note(&self, what: impl Display) {
        let age = World::here().unwrap().0.as_secs_f64();
        let line = format!("{age:9.6} {what}");
        self.0.lock().unwrap().lines.push(line);
    }

    pub(super) fn text(&self) -> String {
        self.0.lock().unwrap().lines.join("\n")
    }

    /// All messages logged at ERROR level.
    pub(super) fn errors(&self) -> Vec<String> {
        let entries = self.0.lock().unwrap();
        let errors = entries.logged.keys().filter(|it| it.1 == Level::ERROR);
        errors.map(|(_, _, words)| words.clone()).collect()
    }

    /// Finds a warning or error from `machine` that contains `words`.
    pub(super) fn find(&self, machine: IpAddr, words: &str) -> Option<String> {
        let entries = self.0.lock().unwrap();
        let mut lines = entries.logged.keys().filter(|it| it.0 == machine);
        lines.find(|it| it.2.contains(words)).map(|it| it.2.clone())
    }

    /// How many warnings and errors from `machine` have contained `words`.
    pub(super) fn count(&self, machine: IpAddr, words: &str) -> u32 {
        let entries = self.0.lock().unwrap();
        let lines = entries.logged.iter().filter(|(it, _)| it.0 == machine);
        let matching = lines.filter(|(it, _)| it.2.contains(words));
        matching.map(|(_, repeats)| repeats).sum()
    }

    /// Captures this thread's warnings and errors until the guard is dropped. Lines enabled by
    /// `RUST_LOG` go to the test's output, prefixed with the global time and the machine.
    pub(super) fn listen(&self) -> DefaultGuard {
        // While `tracing` knows a single subscriber, a thread without one can disable a log line for all threads.
        static SECOND: LazyLock<Dispatch> =
            LazyLock::new(|| Dispatch::new(registry().with(LevelFilter::OFF)));
        LazyLock::force(&SECOND);

        let when_and_where: fn(&mut Writer<'_>) -> std::fmt::Result = |line| match World::here() {
            Some((age, address)) => write!(line, "{:9.6} {address}", age.as_secs_f64()),
            None => Ok(()),
        };
        let asked_for = filter_from_env("off");
        let output = tracing_subscriber::fmt::layer()
            .with_timer(when_and_where)
            .with_ansi(false)
            .with_test_writer()
            .with_filter(asked_for);
        let warnings: Targets = with_targets("corelog_broker=warn").parse().unwrap();
        let event_log = self.clone().with_filter(warnings);
        tracing::subscriber::set_default(registry().with(output).with(event_log))
    }
}

impl<S: Subscriber> Layer<S> for EventLog {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        unmetered(|| self.record(event));
    }
}

impl EventLog {
    fn record(&self, event: &Event<'_>) {
        let Some((_, machine)) = World::here() else {
            return;
        };
        let (level, mut words) = (*event.metadata().level(), String::new());
        event.record(&mut |field: &Field, value: &dyn Debug| match field.name() {
            "message" => write!(words, " {value:?}").unwrap(),
            name => write!(words, " {name}={value:?}").unwrap(),
        });
        let line = format!("    {machine} {level}{words}");
        let repeats = {
            let mut entries = self.0.lock().unwrap();
            let repeats = entries.logged.entry((machine, level, words)).or_default();
            *repeats += 1;
            *repeats
        };
        if repeats <= REPEATS_MAX {
            self.note(line);
        }
    }
}
