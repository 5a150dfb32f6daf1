//! The context of a report: the command, the machine, and what else ran on it meanwhile.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use corelog_bench_load::servers::Servers;
use corelog_bench_load::workload::session::Session;
use corelog_testbed::interrupt;
use corelog_testbed::machine::{CpuTimes, Machine, others_before_load};
use corelog_testbed::scratch::Scratch;
use corelog_testbed::throttling::Throttling;

use crate::plan::Plan;
use crate::results::{Report, Settings, timeline};

pub(super) struct Observation {
    others_before: Option<f64>,
    started_unix_s: u64,
    began: Instant,
    cpu: CpuTimes,
    throttling: Throttling,
}

impl Observation {
    pub(super) fn begin(plan: &Plan) -> Self {
        let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH);
        Self {
            others_before: plan.brokers.is_some().then(others_before_load),
            started_unix_s: since_1970.map_or(0, |it| it.as_secs()),
            began: Instant::now(),
            cpu: CpuTimes::now(),
            throttling: Throttling::now(),
        }
    }

    /// Completes a report that has its rows and its settings.
    pub(super) fn end(
        self,
        measured: Report,
        session: &Session,
        scratch: Option<&Scratch>,
    ) -> Report {
        let cpu = CpuTimes::now();
        Report {
            version: env!("CARGO_PKG_VERSION").into(),
            command: command_line(),
            started_unix_s: self.started_unix_s,
            machine: Machine::observe(scratch.map(Scratch::path)),
            clients: vec![session.client_description()],
            replication: session.replication(),
            timeline_step_s: timeline::STEP.as_secs_f64(),
            steal: cpu.steal_since(&self.cpu),
            others: cpu.others_since(&self.cpu),
            others_before: self.others_before,
            throttled: self.throttling.share_since(),
            elapsed_s: self.began.elapsed().as_secs_f64(),
            interrupted: interrupt::requested() && interrupt::failure().is_none(),
            ..measured
        }
    }
}

pub(super) fn settings(plan: &Plan) -> Settings {
    let Plan { cores, brokers, .. } = plan;
    Settings {
        brokers: (brokers.as_ref()).map_or_else(|| "embedded".into(), Servers::to_string),
        broker_cores: cores.broker.clone(),
        client_cores: cores.clients.clone(),
        cores_shared: brokers.is_none() && cores.shared,
        partitions: plan.partitions,
        record_bytes: plan.record_size,
        producers: plan.producers,
        consumers: plan.consumers,
        acks: plan.acks.name().into(),
        compression: plan.compression.name().into(),
        layout: match brokers {
            Some(brokers) => format!("brokers {brokers}"),
            None => cores.to_string(),
        },
    }
}

/// The command that this process was started with.
pub(crate) fn command_line() -> String {
    quoted(std::env::args())
}

/// Quotes arguments for a shell.
fn quoted(arguments: impl Iterator<Item = String>) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_=+.,:/@%".contains(letter);
    let quoted =
        arguments.map(
            |argument| match !argument.is_empty() && argument.chars().all(is_plain) {
                true => argument,
                false => format!("'{}'", argument.replace('\'', r"'\''")),
            },
        );
    quoted.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::quoted;

    #[test]
    fn a_command_line_can_be_given_again() {
        let arguments = ["bench", "--topic", "it's a", "", "0,2-3"].map(str::to_owned);
        let line = quoted(arguments.into_iter());
        assert_eq!(line, r"bench --topic 'it'\''s a' '' 0,2-3");
    }
}
