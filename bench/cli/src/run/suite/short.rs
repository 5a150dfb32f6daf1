//! Runs the short report: each load at full speed and at half of that, the default durability first.

use anyhow::Result;
use corelog_bench_load::ceilings::Served;
use corelog_bench_load::workload::clients;
use corelog_collections::DynSort;
use corelog_protocol::Durability;
use corelog_testbed::interrupt;
use corelog_testbed::quantity::Thousands;
use corelog_testbed::scratch::free_space;
use corelog_testbed::throttling::Throttling;

use super::Suite;
use crate::plan::{LARGE_BATCH, Part, Slice};
use crate::results::outcome::THROTTLED;
use crate::results::{Busy, Limit, Throughput};

/// The share from which a core or the disk counts as saturated.
const SATURATED: f64 = 0.85;
/// A higher share of the bare loop is more than an error of measurement: it proves no limit.
const EXCEEDED: f64 = 1.1;

impl Suite<'_> {
    /// `possible`: what can be measured of each load.
    pub(super) fn measure_short(&mut self, possible: &[Vec<Part>]) -> Result<()> {
        let (whole, session) = (self.plan, &self.session);
        let default = clients::run_one(&whole.cores, || session.unconfigured_durability())?;
        let loads = whole.workloads.iter().zip(possible);
        let loads = loads.flat_map(|(load, parts)| parts.iter().map(move |it| (&load.plan, it)));
        let mut loads = Vec::from_iter(loads);
        loads.dyn_sort_by_key(|(_, part)| part.durability != default);
        let (mut bare_loop, mut counted, mut lacks_space) = (None, 0, false);
        for (plan, part) in loads {
            self.plan = plan;
            self.session.switch_to(plan.session_options());
            let mut part = part.clone();
            part.slice.records = self.records_that_fit()?;
            let part = &part;
            let throttling = Throttling::now();
            let Some(mut run) = self.run_at_full_speed(part)? else {
                break;
            };
            let throttled = throttling.share_since();
            // Right after the large batches, because the speed of a shared disk drifts.
            if !plan.has_keys {
                bare_loop = self.short_bare_loop(part)?;
            }
            self.session.delete_topic(&run.topic)?;
            if interrupt::requested() && run.figure.measured_s < Some(1.0) {
                break;
            }
            counted += run.records;
            run.figure.compare_with_bare_loop(bare_loop.as_slice());
            run.figure.limit = Some(match plan.brokers {
                _ if throttled >= THROTTLED => Limit::CpuQuota { throttled },
                None => embedded_limit(&run.figure, (!plan.cores.shared).then_some(run.busiest)),
                Some(_) if run.clients_busy >= SATURATED => Limit::ClientCpu {
                    busy: run.clients_busy.min(1.0),
                },
                Some(_) => Limit::BrokersOrNetwork,
            });
            if plan.has_keys {
                // The bare loop shows the disk's bandwidth, but writes large batches.
                run.figure.compare_with_bare_loop(&[]);
                run.figure
                    .cpu_per_gb
                    .iter_mut()
                    .for_each(|it| it.ceiling = None);
            }
            let records_per_s = run.figure.records_per_s;
            self.report.sustained.push(run.figure);
            if plan.is_core_sweep {
                // Each producer stops at its own part of the records.
                lacks_space |= run.records >= part.slice.records / 10 * 9;
                continue;
            }
            if records_per_s / 2.0 * plan.times.latency.as_secs_f64() <= part.slice.records as f64 {
                self.measure_at_half(part, records_per_s)?;
            } else {
                lacks_space = true;
            }
        }
        self.plan = whole;
        if counted > 0 && !whole.is_core_sweep {
            let counted = Thousands(counted);
            self.report.notes.push(format!(
                "Another {counted}, at full speed, were counted by their offsets and not read back."
            ));
        }
        if lacks_space {
            let note = match whole.is_core_sweep {
                true => {
                    "Some loads ended early, at a quarter of the free disk space, and may have fitted into \
                         the disk's cache: name a larger file system with --data-dir."
                }
                false => {
                    "Some latencies were not measured: the brokers' disks have too little free space."
                }
            };
            self.report.notes.push(note.to_owned());
        }
        if !self.session.servers().are_local() {
            let note = "Below `sync`, the times include no flush of the remote disks.";
            self.report.notes.push(note.to_owned());
        }
        Ok(())
    }

    /// External brokers apply retention only every five minutes by default, and a sweep must not
    /// depend on how fast it frees the disk.
    fn records_that_fit(&self) -> Result<u64> {
        /// Where the brokers do not tell.
        const ASSUMED_FREE: u64 = 64 << 30;
        let plan = self.plan;
        let is_unlimited = plan.brokers.is_none() && !plan.is_core_sweep;
        if is_unlimited || self.session.servers().plain_streams().is_some() {
            return Ok(u64::MAX);
        }
        let bytes = self
            .disk_budget()?
            .unwrap_or_else(|| self.budget_of(ASSUMED_FREE));
        Ok(bytes / plan.record_size as u64)
    }

    /// The bytes of records that one row may keep on the disks, if their free space is known.
    pub(super) fn disk_budget(&self) -> Result<Option<u64>> {
        let session = &self.session;
        let free = match self.scratch {
            Some(scratch) => Some(free_space(scratch.path())?),
            None if session.servers().plain_streams().is_some() => None,
            None => session.free_disk_bytes()?,
        };
        Ok(free.map(|it| self.budget_of(it)))
    }

    /// A quarter of the free space, for all replicas together.
    fn budget_of(&self, free: u64) -> u64 {
        // Before the first topic shows the brokers' default.
        let assumed = if self.plan.brokers.is_some() { 3 } else { 1 };
        let replicas = self.session.replication().map_or(assumed, |it| it.factor);
        free / 4 / replicas.max(1) as u64
    }

    fn short_bare_loop(&mut self, part: &Part) -> Result<Option<Served>> {
        self.bare_loop_slice(&Part {
            batch_size: LARGE_BATCH,
            slice: Slice {
                time: Some(self.plan.times.ceiling),
                ..part.slice
            },
            // The broker's time includes writing what it held in memory.
            durability: match part.durability {
                Durability::Memory => Durability::Written,
                durability => durability,
            },
            ..part.clone()
        })
    }
}

/// `busiest` is `None` if broker and clients share cores.
fn embedded_limit(figure: &Throughput, busiest: Option<Busy>) -> Limit {
    let on_disk = figure.ceiling.as_ref().zip(figure.disk_bytes_per_byte);
    let share = on_disk.map_or(0.0, |(ceiling, bytes)| ceiling.share * bytes);
    let (broker, clients) = busiest.map_or((0.0, 0.0), |it| (it.broker, it.clients));
    // The bare loop is only an estimate of the disk's speed, so a saturated core comes first.
    if broker >= SATURATED && broker >= clients {
        Limit::BrokerCpu { busy: broker }
    } else if clients >= SATURATED {
        Limit::ClientCpu { busy: clients }
    } else if share > EXCEEDED {
        let exceeded_share = Some(share);
        Limit::Unknown { exceeded_share }
    } else if share >= SATURATED {
        Limit::DiskBandwidth { share }
    } else if busiest.is_none() {
        Limit::SharedCores
    } else if on_disk.is_some() {
        Limit::Waiting
    } else {
        Limit::Unknown {
            exceeded_share: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::RateCeiling;

    #[test]
    fn the_limit_is_what_is_saturated() {
        let limit = |broker, clients, bare_loop| {
            let mut figure = Throughput::new("sustained, sync, 1 MiB".into(), 100.0, 1e5);
            figure.ceiling = Some(RateCeiling::new("bare loop", bare_loop, 100.0));
            figure.disk_bytes_per_byte = Some(2.0);
            embedded_limit(&figure, Some(Busy { broker, clients }))
        };
        assert_eq!(limit(0.99, 0.9, 900.0), Limit::BrokerCpu { busy: 0.99 });
        assert_eq!(limit(0.5, 0.9, 900.0), Limit::ClientCpu { busy: 0.9 });
        assert_eq!(limit(0.5, 0.5, 200.0), Limit::DiskBandwidth { share: 1.0 });
        assert_eq!(limit(0.5, 0.5, 900.0), Limit::Waiting);
        let exceeded_share = Some(1.25);
        assert_eq!(limit(0.5, 0.5, 160.0), Limit::Unknown { exceeded_share });
    }
}
