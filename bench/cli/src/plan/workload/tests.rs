#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;

use clap::Parser;

use super::presets::PRESETS;
use super::*;

fn plan(arguments: &[&str]) -> Result<Plan> {
    let arguments = [&["corelog-bench"], arguments].concat();
    Plan::new(&Args::try_parse_from(arguments).unwrap(), &[0, 1])
}

/// Parses a workload file into a plan.
fn plan_of(text: &str) -> Result<Plan> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("mine.toml");
    fs::write(&file, text).unwrap();
    plan(&["--workload", file.to_str().unwrap()])
}

fn error_of(text: &str) -> String {
    let error = format!("{:#}", plan_of(text).unwrap_err());
    assert!(error.contains("mine.toml"), "{error}");
    error
}

#[test]
fn every_preset_is_a_workload_of_its_name() {
    for preset in PRESETS {
        let plan = plan(&["--workload", preset.name]).unwrap();
        assert_eq!(plan.workloads.len(), 1);
        assert_eq!(plan.workloads[0].name, preset.name);
        assert_eq!(plan.workloads[0].kind.name(), preset.name);
        assert!(preset.text.starts_with("# "), "{}", preset.name);
    }
    assert!(plan(&["--full"]).unwrap().workloads.is_empty());
}

#[test]
fn flags_replace_the_settings_of_those_that_know_them() {
    let arguments = [
        "--workload",
        "commit-latency",
        "--workload",
        "produce",
        "--rate",
        "500",
        "--durability",
        "memory",
        "--duration",
        "7",
    ];
    let plan = plan(&arguments).unwrap();
    let [commits, produce] = &plan.workloads[..] else {
        panic!("{plan:?}");
    };
    assert_eq!((commits.plan.rate, produce.plan.rate), (Some(500), None));
    for Workload { plan, .. } in [commits, produce] {
        let levels: Vec<_> = plan.parts.iter().map(|part| part.durability).collect();
        assert_eq!(levels, [Durability::Memory]);
    }
    assert_eq!(commits.plan.until, Until::Acknowledged);
    assert_eq!(
        commits.plan.times.latency - commits.plan.times.warm_up,
        Duration::from_secs(7)
    );
}

#[test]
fn a_flag_that_changes_nothing_is_rejected() {
    let error = plan(&["--workload", "produce", "--rate", "500"]).unwrap_err();
    let error = error.to_string();
    assert!(
        error.contains("--rate changes none") && error.contains("commit-latency"),
        "{error}"
    );
    let error = plan(&["--workload", "produce", "--knee", "5"]).unwrap_err();
    assert!(error.to_string().contains("--knee"), "{error}");
    let found = plan(&["--workload", "commit-latency", "--knee", "5"]).unwrap();
    assert!(found.workloads[0].plan.knee.is_some());
}

#[test]
fn what_no_workload_can_be_is_rejected_with_what_is_allowed() {
    let rejected = [
        (
            "[[workload]]\nkind = \"produce\"\nrates = 5",
            "`partitions`",
        ),
        ("[[workload]]\nkind = \"products\"", "`end-to-end`"),
        ("[[workload]]\nduration = 5", "`kind`"),
        ("[[work]]\nkind = \"produce\"", "`workload`"),
        ("", "[[workload]]"),
        (
            "[[workload]]\nkind = \"produce\"\nduration = 5\nrate = 5",
            "knows kind, name, partitions",
        ),
        (
            "[[workload]]\nkind = \"end-to-end\"\nrate = 5",
            "rate = 5 without a duration",
        ),
        (
            "[[workload]]\nkind = \"produce\"\nduration = 5\nrecords = 5",
            "exclude each other",
        ),
        (
            "[[workload]]\nkind = \"commit-latency\"\nduration = 5\nacks = 0",
            "no acknowledgement",
        ),
        (
            "[[workload]]\nkind = \"mixed\"\nduration = 5",
            "`rate` is missing",
        ),
        (
            "[[workload]]\nkind = \"produce\"\nduration = 5\nbatch-size = \"17MiB\"",
            "1 KiB to 16 MiB",
        ),
        (
            "[[workload]]\nkind = \"produce\"\nduration = 5\nbatch-size = \"big\"",
            "64KiB",
        ),
        (
            "[[workload]]\nkind = \"produce\"\nduration = 5\ndurability = \"maybe\"",
            "written",
        ),
        (
            "[[workload]]\nkind = \"many-partitions\"\nduration = 5\npartitions = 1",
            "at least 2",
        ),
        (
            "[[workload]]\nkind = \"rebalance\"\nduration = 5\npartitions = 3",
            "one more member joins",
        ),
        (
            "[[workload]]\nkind = \"produce\"\nduration = 5\n[[workload]]\nkind = \"produce\"\nduration = 5",
            "named before",
        ),
    ];
    for (text, allowed) in rejected {
        let error = error_of(text);
        assert!(error.contains(allowed), "{text}\n{error}");
    }
    let error = plan(&["--workload", "produkt"]).unwrap_err().to_string();
    assert!(error.contains("`produkt`") && error.contains("produce, consume"));
    let error = plan(&["--workload", "no.toml"]).unwrap_err();
    assert!(format!("{error:#}").contains("cannot read no.toml"));
}

#[test]
fn values_are_written_as_flags_take_them() {
    let plan = plan_of(
        "[[workload]]\nkind = \"produce\"\nrecord-size = 100\nbatch-size = \"64KiB\"\nacks = 1\n\
         compression = \"lz4\"\ndurability = [\"written\", \"sync\"]\nrecords = 1000\nslices = 2",
    );
    let plan = &plan.unwrap().workloads[0].plan;
    assert_eq!((plan.record_size, plan.acks), (100, Acks::Leader));
    assert_eq!(plan.compression, Compression::Lz4);
    assert_eq!(plan.parts.len(), 2);
    let part = &plan.parts[0];
    assert_eq!(part.batch_size, ByteSize(64 << 10));
    assert_eq!((part.slices, part.slice.records), (2, 500));
}

#[test]
fn the_batches_of_many_partitions_fill_half_of_a_producers_memory() {
    for (partitions, batch) in [(1000, 16 << 10), (2, 1 << 20), (10_000, 1 << 10)] {
        let text = format!(
            "[[workload]]\nkind = \"many-partitions\"\nduration = 5\npartitions = {partitions}"
        );
        let plan = plan_of(&text).unwrap();
        let part = &plan.workloads[0].plan.parts[0];
        assert_eq!(part.batch_size, ByteSize(batch));
        let alone = part.against_one.unwrap();
        assert_eq!(alone.batch_size, LARGE_BATCH);
    }
}

#[test]
fn long_workloads_get_more_slices_rather_than_larger_ones() {
    let plan = plan(&["--workload", "fan-out", "--duration", "600"]).unwrap();
    let part = &plan.workloads[0].plan.parts[0];
    assert!(part.slice.time.unwrap() <= LONGEST_SLICE, "{part:?}");
}

#[test]
fn only_what_is_shown_beside_a_figure_is_measured() {
    let needs = |name: &str, ceiling| {
        let plan = plan(&["--workload", name]).unwrap();
        plan.workloads[0].needs(ceiling)
    };
    assert!(needs("commit-latency", Ceiling::SyncedWrite));
    assert!(!needs("commit-latency", Ceiling::Stream));
    assert!(needs("consume", Ceiling::Read));
    assert!(!needs("many-partitions", Ceiling::ZeroFilled));
}

#[test]
fn a_name_is_limited_in_letters_rather_than_bytes() {
    let named = |letters| {
        let name = "ü".repeat(letters);
        format!("[[workload]]\nkind = 'produce'\nduration = 5\nname = '{name}'")
    };
    plan_of(&named(20)).unwrap();
    assert!(error_of(&named(21)).contains("1 to 20 letters"));
}
