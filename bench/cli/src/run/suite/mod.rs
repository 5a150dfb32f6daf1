//! Runs all measurements of a plan.
//!
//! Each measurement consists of short samples, called slices. Slices of the broker and of a minimal
//! reference server (the bare loop) alternate, so that machine noise affects both, and their
//! medians are compared.

mod full_speed;
mod group;
mod knee;
mod latency;
mod limits;
mod many_clients;
mod read_back;
mod short;
mod slice;
mod steady;
mod sustained;
mod tail;
mod throughput;
mod workloads;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use corelog_bench_load::ceilings::Served;
use corelog_bench_load::ceilings::disk::ZeroFilled;
use corelog_bench_load::disk_flushes::DiskFlushes;
use corelog_bench_load::servers::Servers;
use corelog_bench_load::workload::clients;
use corelog_bench_load::workload::session::{Durabilities, Session, Topic};
use corelog_bench_load::workload::tail::Readers;
use corelog_collections::DynSort;
use corelog_embedded::Embedded;
use corelog_protocol::Durability;
use corelog_testbed::interrupt;
use corelog_testbed::latency::Latencies;
use corelog_testbed::progress::Progress;
use corelog_testbed::scratch::Scratch;

use crate::plan::{GroupPlan, KneePlan, Part, Plan};
use crate::results::{Recording, Report, RowName, Settings};
use crate::run::observation::{self, Observation};
use crate::run::setup::warn_once;
use slice::Slice;

/// One run against one cluster.
pub(crate) struct Suite<'a> {
    plan: &'a Plan,
    session: Session,
    progress: Progress,
    /// Where the ceilings' files go; absent when the broker is not in this process.
    scratch: Option<&'a Scratch>,
    embedded: Option<&'a Embedded>,
    /// The disk that holds the broker's files, if it is local.
    disk: Option<DiskFlushes>,
    /// A pre-existing topic, used for all measurements.
    existing: Option<Topic>,
    /// One for each of the broker's cores.
    zero_filled: Vec<ZeroFilled>,
    /// What the partitions of a topic with retention keep together.
    retained_bytes: usize,
    /// How fast every slice was read back.
    read_back: Vec<Slice>,
    /// The read ceiling's slices, paired with `read_back`.
    read_loop: Vec<Served>,
    /// What the run has found out so far.
    report: Report,
    began: Instant,
}

impl<'a> Suite<'a> {
    pub(crate) fn new(
        plan: &'a Plan,
        servers: Servers,
        local: Option<(&'a Scratch, &'a Embedded)>,
    ) -> Self {
        let (scratch, embedded) = local.unzip();
        Self {
            plan,
            session: Session::new(plan.session_options(), servers),
            progress: Progress::start(planned(plan)),
            scratch,
            embedded,
            disk: scratch.and_then(|scratch| DiskFlushes::beneath(scratch.path())),
            existing: None,
            zero_filled: Vec::new(),
            retained_bytes: steady::RETENTION_BYTES,
            read_back: Vec::new(),
            read_loop: Vec::new(),
            report: Report::default(),
            began: Instant::now(),
        }
    }

    /// Measures everything; after an interrupt, reports what was measured until then.
    pub(crate) fn run(mut self) -> Result<Report> {
        let observation = Observation::begin(self.plan);
        let measured = self.measure();
        let measured = interrupt::failure().map_or(measured, |reason| Err(anyhow!(reason)));
        if measured.is_err() || interrupt::requested() {
            let session = &self.session;
            clients::runtime()?.block_on(session.delete_leftover_topics());
        }
        measured?;
        self.report.settings = self.settings(self.plan);
        self.report.workloads = self.plan.workloads.iter().map(|it| self.ran(it)).collect();
        self.report.is_short = self.plan.is_short;
        Ok(observation.end(self.report, &self.session, self.scratch))
    }

    fn measure(&mut self) -> Result<()> {
        self.report.notes = self.session.notes_on_settings();
        warn_once(&self.report.notes);
        let possible = self.all_possible()?;
        if self.plan.is_short {
            return self.measure_short(&possible);
        }
        if let Some(scratch) = self.scratch {
            self.measure_ceilings(scratch)?;
        }
        match self.plan.workloads.is_empty() {
            true => self.measure_everything(&possible[0]),
            false => self.run_workloads(&possible),
        }
    }

    /// Connects to the brokers and validates the plan as [`Suite::run`] does, without measuring.
    pub(crate) fn check(mut self) -> Result<()> {
        self.all_possible().map(drop)
    }

    /// Runs the full report.
    fn measure_everything(&mut self, parts: &[Part]) -> Result<()> {
        for part in parts {
            self.produce(part)?;
        }
        self.consume_from_the_tail(parts[0].durability, Readers::Share)?;
        self.report_reading_back();
        self.measure_latencies(parts)?;
        for part in sustained_parts(parts) {
            self.measure_steady(&part, None)?;
        }
        self.measure_group(&parts[0])
    }

    /// The parts that the target supports, per workload or for the full report. Checked up front,
    /// because a later error would discard earlier results.
    fn all_possible(&mut self) -> Result<Vec<Vec<Part>>> {
        let session = &self.session;
        let existing = clients::run_one(&self.plan.cores, || session.existing_topic())?;
        let durability = existing.as_ref().and_then(|(_, durability)| *durability);
        self.existing = existing.map(|(topic, _)| topic);
        if let (Some(group), Some(topic)) = (&self.plan.group, &self.existing) {
            group.check_topic(&topic.name, topic.partitions)?;
        }
        if self.plan.workloads.is_empty() {
            return Ok(vec![self.possible(self.plan, durability)?]);
        }
        let mut all = Vec::new();
        for workload in &self.plan.workloads {
            if let Some(topic) = &self.existing {
                workload.check_topic(&topic.name)?;
            }
            self.check_open_files(workload)?;
            self.session.switch_to(workload.plan.session_options());
            let parts = self.possible(&workload.plan, durability);
            all.push(parts.with_context(|| format!("workload `{}`", workload.name))?);
        }
        Ok(all)
    }

    /// The supported parts of `plan`, whose options the session has, for topics of this durability.
    fn possible(&mut self, plan: &Plan, standing: Option<Durability>) -> Result<Vec<Part>> {
        let session = &self.session;
        let durabilities = clients::run_one(&plan.cores, || session.durabilities(standing))?;
        let (parts, note) = match durabilities {
            Durabilities::Any => (plan.parts_at(standing), None),
            Durabilities::Only { supported, why } => {
                let mut parts = plan.parts_at(standing);
                let planned = parts.len();
                parts.retain(|part| supported.contains(&part.durability));
                ensure!(!parts.is_empty(), "{why}; --durability written");
                let is_less = parts.len() < planned;
                (parts, is_less.then(|| format!("{why}.")))
            }
            Durabilities::Fixed { durability, note } => {
                (plan.parts_at(Some(durability)), Some(note))
            }
        };
        let notes = &mut self.report.notes;
        notes.extend(note.filter(|note| !notes.contains(note)));
        Ok(parts)
    }

    /// Measures latency at each durability, and the knees if requested.
    fn measure_latencies(&mut self, parts: &[Part]) -> Result<()> {
        for durability in durabilities(parts) {
            self.measure_latency(durability, None, &[])?;
        }
        if let Some(plan) = self.plan.knee {
            for durability in durabilities(parts) {
                self.find_knee(plan, durability)?;
            }
        }
        Ok(())
    }

    /// Saves a result's histogram.
    fn keep(&mut self, what: &RowName, began: Instant, latencies: Latencies) {
        self.report.recordings.push(Recording {
            what: what.clone(),
            began: began.duration_since(self.began),
            took: began.elapsed(),
            latencies,
        });
    }

    fn settings(&self, plan: &Plan) -> Settings {
        let mut settings = observation::settings(plan);
        if let Some(topic) = &self.existing {
            settings.partitions = topic.partitions;
        }
        settings
    }
}

/// What the full report measures with a flush: one slice at each durability. None with
/// `--records`, which asks for a burst.
fn sustained_parts(parts: &[Part]) -> Vec<Part> {
    parts
        .iter()
        .filter(|part| part.batch_size == parts[0].batch_size && part.slice.time.is_some())
        .map(|part| Part {
            slices: 1,
            ..part.clone()
        })
        .collect()
}

/// The distinct durabilities of `parts`.
fn durabilities(parts: &[Part]) -> Vec<Durability> {
    let mut durabilities: Vec<_> = parts.iter().map(|part| part.durability).collect();
    durabilities.dyn_sort();
    durabilities.dedup();
    durabilities
}

/// About how long the run takes, for the progress bar.
fn planned(plan: &Plan) -> Duration {
    if plan.is_short {
        let time = |it: &Plan| {
            let latency = it.times.latency * u32::from(!it.is_core_sweep);
            let each = it.parts[0].slice.expected() + it.parts[0].warm_up + latency;
            (each + it.times.ceiling / 2) * it.parts.len() as u32
        };
        return plan.workloads.iter().map(|it| time(&it.plan)).sum();
    }
    if !plan.workloads.is_empty() {
        let workloads: Duration = plan.workloads.iter().map(workloads::expected).sum();
        return plan.times.ceiling * 7 + workloads;
    }
    let slices: Duration = plan
        .parts
        .iter()
        .map(|part| part.slice.expected() * part.slices * 3)
        .sum();
    let group = plan.group.as_ref().map(GroupPlan::expected);
    let knees = plan.knee.as_ref().map(KneePlan::expected);
    let steady: Duration = sustained_parts(&plan.parts)
        .iter()
        .map(|part| part.slice.expected() * 3 + plan.times.latency * 2)
        .sum();
    slices
        + steady
        + knees.unwrap_or_default() * 2
        + plan.times.ceiling * 9
        + plan.times.tail * 2
        + plan.times.latency * 2 * 5 / 4
        + group.unwrap_or_default()
}
