//! Measures sustained throughput: producers at full speed, timed until their records are flushed.

use std::time::{Duration, Instant};

use anyhow::Result;
use corelog_protocol::Durability;
use corelog_testbed::interrupt;
use corelog_testbed::latency::Latencies;

use super::Suite;
use crate::plan::{Part, Slice};
use crate::results::Activity;

impl Suite<'_> {
    /// Adds the result to the report and returns its records per second; `None` if interrupted.
    pub(super) fn measure_sustained(&mut self, part: &Part) -> Result<Option<f64>> {
        let part = &Part {
            warm_up: Duration::ZERO,
            includes_flush: self.session.servers().are_local(),
            ..part.clone()
        };
        let (mut slices, mut bare_loop) = (Vec::new(), Vec::new());
        for number in 0..part.slices {
            if interrupt::requested() {
                return Ok(None);
            }
            // Otherwise the slice's flush would include earlier writes.
            self.flush_for(part)?;
            let topic = self.topic(part.durability, self.plan.partitions)?;
            let slice = self.produce_slice(part, &topic, number, &mut Latencies::new())?;
            self.session.delete_topic(&topic)?;
            let Some(slice) = slice else {
                return Ok(None);
            };
            let as_much = Part {
                slice: Slice {
                    time: None,
                    records: slice.records,
                },
                ..part.clone()
            };
            bare_loop.extend(self.bare_loop_slice(&as_much)?);
            slices.push(slice);
        }
        let (durability, batch_size) = (part.durability, part.batch_size);
        let what = self.row(
            Some(durability),
            Activity::Sustained {
                batch_bytes: batch_size.0,
            },
        );
        let mut figure = self.figure(what, &slices, |_| None);
        figure.compare_with_bare_loop(&bare_loop);
        let records_per_s = figure.records_per_s;
        if part.includes_flush || durability == Durability::Sync {
            self.report.sustained.push(figure);
        } else {
            self.report.notes.push(format!(
                "The disks of remote brokers cannot be flushed from here: at `{durability}`, the \
                 steady rate is half of a burst's."
            ));
        }
        Ok(Some(records_per_s))
    }

    /// Flushes the page cache and the disk's cache if `part` includes that, and returns how long it
    /// took.
    pub(super) fn flush_for(&self, part: &Part) -> Result<Duration> {
        if !part.includes_flush {
            return Ok(Duration::ZERO);
        }
        let began = Instant::now();
        match self.scratch {
            Some(scratch) => scratch.settle()?,
            // The broker's file system is not known.
            None => rustix::fs::sync(),
        }
        Ok(began.elapsed())
    }
}
