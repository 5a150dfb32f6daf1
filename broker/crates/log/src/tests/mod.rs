//! The log on a simulated disk: what it promises, checked against a model.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod adoption;
mod appends_and_reads;
mod backlogs;
mod backpressure;
mod cache;
mod cache_ring;
mod catching_up;
mod closing;
mod closing_on_full_disks;
mod compaction;
mod compressed_batches;
mod copies;
mod damaged_journals;
mod damaged_reads;
mod departures;
mod disk_counts;
mod flush_limits;
mod foreign_segments;
mod format_page;
mod full_disk;
mod large_reads;
mod layers;
mod lost_journals;
mod manifests;
mod many_partitions;
mod memory;
mod omitted_partitions;
mod overload;
mod producers;
mod read_ahead_limit;
mod reads;
mod rearranging;
mod recreated;
mod repairs;
mod scheduling;
mod shared_disk;
mod stalls;
mod suspects;
mod transactions;
mod unreadable;
mod volume_faults;
mod without_timestamps;
