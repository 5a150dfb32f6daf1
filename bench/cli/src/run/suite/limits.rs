//! Measures the limits that the broker is compared with: those of the machine, and that of a
//! minimal server which only receives and writes (the bare loop).

use std::time::Duration;

use anyhow::{Context, Result};
use corelog_bench_load::ceilings::bare_loop::{self, AckAt, Frames};
use corelog_bench_load::ceilings::disk::{SmallWrites, ZeroFilled};
use corelog_bench_load::ceilings::memory::Memory;
use corelog_bench_load::ceilings::ring::Handle;
use corelog_bench_load::ceilings::target::Target;
use corelog_bench_load::ceilings::{Served, loopback, read_loop};
use corelog_protocol::Durability;
use corelog_testbed::interrupt;
use corelog_testbed::latency::Latencies;
use corelog_testbed::scratch::Scratch;

use super::Suite;
use crate::plan::workload::Ceiling;
use crate::plan::{IN_FLIGHT, LARGE_BATCH, Part, SLICE_BYTES};
use crate::results::Ceilings;

/// Zero-filled bytes for all cores together, and for each at least.
const ZERO_FILLED: u64 = 512 << 20;
const ZERO_FILLED_LEAST: u64 = 32 << 20;

/// The log-sized file that the bare loop writes and reads.
const LOG_BESIDE: &str = "log-beside";
const LONGEST_PASS: Duration = Duration::from_secs(60);

/// Maximum duration of one latency ceiling measurement.
const LONGEST_WAYS: Duration = Duration::from_secs(1);

/// Minimum round trips per measurement. A lower rate would not change their latency.
const FEWEST_WAYS: u32 = 400;

/// The bare loop has a thread and frame buffers for each connection, so it cannot connect each
/// producer to every core of a large broker. A producer's own buffer fills only a few connections.
const CONNECTIONS_OF_PRODUCER: usize = 4;

/// The most that one frame of each connection to a core gathers in all. This bounds the buffers.
const GATHERED_BYTES: usize = 16 << 20;

/// By how much the broker extends a segment at a time, at most.
const SEGMENT_STEP: u64 = 16 << 20;

impl Suite<'_> {
    pub(super) fn measure_ceilings(&mut self, scratch: &Scratch) -> Result<()> {
        let (cores, time) = (&self.plan.cores, self.plan.times.ceiling);
        let (server, client) = (cores.broker_core(0), cores.client_core(0));
        let workloads = &self.plan.workloads;
        let needs = |it| workloads.is_empty() || workloads.iter().any(|one| one.needs(it));
        let mut ceilings = Ceilings::default();
        if needs(Ceiling::Stream) {
            self.progress.step("loopback stream", time);
            ceilings.loopback_stream_mb_per_s = self.loopback_stream(time)?.transfer.mb_per_s();
        }
        if needs(Ceiling::RoundTrip) {
            self.progress.step("loopback round trip", time);
            let latencies = loopback::round_trip(server, client, None, None, time)?;
            ceilings.loopback_round_trip = latencies.summary();
        }

        if needs(Ceiling::ZeroFilled) {
            self.progress.step("filling a file with zeros", time);
            let length = ZERO_FILLED / cores.broker.len().max(1) as u64;
            let length = length.max(ZERO_FILLED_LEAST) >> 20 << 20;
            for index in 0..cores.broker.len().max(1) {
                let file = ZeroFilled::create(scratch, &format!("zeros-{index}"), length)?;
                self.zero_filled.push(file);
            }
        }
        if let Some(file) = self.zero_filled.first() {
            let on_broker_core = |what: &str| format!("cannot measure the {what}");
            if needs(Ceiling::Write) {
                self.progress.step("direct sequential write", time);
                let write = on_core(server, || file.sequential_write(time))
                    .with_context(|| on_broker_core("sequential write"))?;
                ceilings.sequential_write_mb_per_s = write.mb_per_s();
            }
            if needs(Ceiling::Read) {
                self.progress.step("direct sequential read", time);
                let read = on_core(server, || file.sequential_read(time))
                    .with_context(|| on_broker_core("sequential read"))?;
                ceilings.sequential_read_mb_per_s = read.mb_per_s();
            }
            // Otherwise the first fsync would include the preceding large writes.
            scratch.settle()?;
            if needs(Ceiling::SmallWrite) {
                self.progress.step("4 KiB writes", time);
                ceilings.write_round_trip = on_core(server, || file.round_trips(time, false))
                    .with_context(|| on_broker_core("4 KiB write"))?;
            }
            if needs(Ceiling::SyncedWrite) {
                self.progress.step("4 KiB writes with fdatasync", time);
                ceilings.synced_write_round_trip = on_core(server, || file.round_trips(time, true))
                    .with_context(|| on_broker_core("4 KiB write with fdatasync"))?;
            }
        }
        if workloads.is_empty() {
            self.progress.step("checksum and copy", time * 2);
            let (checksum, copy) = on_core(server, || {
                let mut memory = Memory::default();
                (memory.checksum(time), memory.copy(time))
            });
            ceilings.checksum_mb_per_s = Some(checksum.mb_per_s());
            ceilings.copy_mb_per_s = Some(copy.mb_per_s());
        }
        self.report.ceilings = Some(ceilings);
        Ok(())
    }

    /// From the broker's first core to the clients' first one.
    pub(super) fn loopback_stream(&self, time: Duration) -> Result<Served> {
        let cores = &self.plan.cores;
        loopback::stream(cores.broker_core(0), cores.client_core(0), time)
    }

    /// Measures the latency ceiling: one loopback round trip, standing for the hops to the broker
    /// and to the consumer, plus a disk write at `written` and `sync`. Uses the run's fixed rate,
    /// if any. `None` for external brokers.
    pub(super) fn shortest_way(&self, durability: Durability) -> Result<Option<Latencies>> {
        let Some(scratch) = self.scratch.filter(|_| !interrupt::requested()) else {
            return Ok(None);
        };
        let writes = match durability {
            Durability::Memory => None,
            Durability::Written | Durability::Sync => {
                let file = self.zero_filled.first().context("a file to write into")?;
                Some(SmallWrites::new(file, durability == Durability::Sync))
            }
        };
        // Otherwise the first fsync would include earlier writes.
        scratch.settle()?;
        let time = (self.plan.times.latency / 8).min(LONGEST_WAYS);
        self.progress.step("shortest way of a record", time);
        let cores = &self.plan.cores;
        let (server, client) = (cores.broker_core(0), cores.client_core(0));
        let every = self.distance_of_records(durability);
        let every = every.map(|distance| distance.min(time / FEWEST_WAYS));
        loopback::round_trip(server, client, writes, every, time).map(Some)
    }

    /// The interval between records, or `None` if one round trip takes more than half of it.
    fn distance_of_records(&self, durability: Durability) -> Option<Duration> {
        let distance = Duration::from_secs(1).div_f64(self.plan.rate? as f64);
        let ceilings = self.report.ceilings.as_ref()?;
        let write = match durability {
            Durability::Memory => 0.0,
            Durability::Written => ceilings.write_round_trip.p50_us,
            Durability::Sync => ceilings.synced_write_round_trip.p50_us,
        };
        let least_us = ceilings.loopback_round_trip.p50_us + write;
        (distance.as_secs_f64() * 1e6 >= 2.0 * least_us).then_some(distance)
    }

    /// Runs one bare loop slice with the load of `part`. `None` for external brokers, and at
    /// `memory`, which does not wait for the disk. The data is read back as the broker's is, so it
    /// is written at `memory` too.
    pub(super) fn bare_loop_slice(&mut self, part: &Part) -> Result<Option<Served>> {
        let Some(scratch) = self.scratch.filter(|_| !interrupt::requested()) else {
            return Ok(None);
        };
        let ack_at = match part.durability {
            Durability::Memory | Durability::Written => AckAt::Written,
            Durability::Sync => AckAt::Synced,
        };
        let cores = &self.plan.cores;
        let bytes = part.batch_size.0.max(self.plan.record_size);
        let (producers, servers) = (self.plan.producers, cores.broker.len().max(1));
        let connections = producers.min((CONNECTIONS_OF_PRODUCER * producers).div_ceil(servers));
        // A producer gathers small batches into large requests, and the broker writes them together.
        let request = LARGE_BATCH.0.min(GATHERED_BYTES / connections);
        let frames = Frames::new(bytes.max(request), IN_FLIGHT, connections);
        let name = |core: usize| format!("segment-{core}");
        let mut targets = Vec::new();
        #[expect(
            clippy::needless_range_loop,
            reason = "large batches have no zero-filled files"
        )]
        for core in 0..servers {
            targets.push(if bytes < corelog_embedded::journal_bypass_bytes() {
                Target::zero_filled(&self.zero_filled[core])
            } else {
                let step = SEGMENT_STEP.max(2 * frames.length as u64);
                Target::extended(scratch, &name(core), step)?
            });
        }
        let limit = match part.slice.time {
            Some(_) if !self.plan.is_short => SLICE_BYTES,
            // Many cores would write one slice in a fraction of a second.
            Some(_) if !self.plan.is_core_sweep => {
                let budget = self.disk_budget()?.unwrap_or(0);
                budget.clamp(SLICE_BYTES, SLICE_BYTES * servers as u64)
            }
            _ => part.slice.records * self.plan.record_size as u64,
        };
        scratch.settle()?;
        self.progress.step(
            format!("bare loop, {}, {}", part.durability, part.batch_size),
            part.slice.expected(),
        );
        // At least one frame for each connection, however small the slice.
        let least = (frames.length * frames.connections * targets.len()) as u64;
        let time = part.slice.longest();
        let limit = limit.max(least);
        let mut served = bare_loop::run(cores, &mut targets, frames, ack_at, time, limit)?;
        served.transfer.elapsed += self.flush_for(part)?;
        let (file, length) = targets[0].written();
        if !part.includes_flush {
            self.read_loop_slice(part, &file, length, part.slice.longest() / 4)?;
        }
        drop((file, targets));
        for core in 0..servers {
            scratch.remove_file(&name(core))?;
        }
        Ok((part.durability != Durability::Memory).then_some(served))
    }

    /// Writes `bytes` with the bare loop, as a broker writes segments, because a disk may read
    /// zeros or frequently read blocks faster than a log. `None` for external brokers.
    pub(super) fn write_beside(&self, bytes: u64) -> Result<Option<Target>> {
        let Some(scratch) = self.scratch.filter(|_| !interrupt::requested()) else {
            return Ok(None);
        };
        let frames = Frames::new(LARGE_BATCH.0, IN_FLIGHT, 1);
        let mut targets = [Target::extended(scratch, LOG_BESIDE, SEGMENT_STEP)?];
        self.progress
            .step("a file as long as the log", Duration::from_secs(1));
        let bytes = bytes.max(frames.length as u64);
        let (cores, ack_at) = (&self.plan.cores, AckAt::Written);
        bare_loop::run(cores, &mut targets, frames, ack_at, LONGEST_PASS, bytes)?;
        let [target] = targets;
        Ok(Some(target))
    }

    pub(super) fn remove_beside(&self) -> Result<()> {
        self.scratch
            .map_or(Ok(()), |scratch| scratch.remove_file(LOG_BESIDE))
    }

    /// One slice of the bare loop for reading, over all of such a file.
    pub(super) fn read_beside(&mut self, part: &Part, target: &Target) -> Result<()> {
        let (file, length) = target.written();
        self.read_loop_slice(part, &file, length, LONGEST_PASS)
    }

    /// One slice of the bare loop for reading, over what such a file holds.
    fn read_loop_slice(
        &mut self,
        part: &Part,
        file: &Handle,
        length: u64,
        time: Duration,
    ) -> Result<()> {
        let cores = &self.plan.cores;
        let (server, client) = (cores.broker_core(0), cores.client_core(0));
        let name = format!("direct read and send, {}", part.batch_size);
        self.progress.step(name, part.slice.expected() / 4);
        let served = read_loop::run(server, client, file, length, time)?;
        if served.transfer.bytes > 0 {
            self.read_loop.push(served);
        }
        Ok(())
    }
}

/// Runs `measure` on a thread of that core.
pub(super) fn on_core<T: Send>(core: Option<usize>, measure: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| {
        let measuring = scope.spawn(|| {
            corelog_testbed::cores::pin_this_thread(core);
            measure()
        });
        match measuring.join() {
            Ok(measured) => measured,
            Err(panic) => std::panic::resume_unwind(panic),
        }
    })
}
