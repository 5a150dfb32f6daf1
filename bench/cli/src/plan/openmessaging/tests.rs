#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;

use clap::Parser;

use super::*;

const FILE: &str = "\
name: Bücher
topics: 2
partitionsPerTopic: 4
messageSize: 100
payloadFile: \"payload/100.data\"
subscriptionsPerTopic: 1
consumerPerSubscription: 2
producersPerTopic: 3
producerRate: 50000
consumerBacklogSizeGB: 100
testDurationMinutes: 5
";

/// Plans a file that lies as in the benchmark's repository.
fn plan(name: &str, bytes: &[u8], flags: &[&str]) -> Result<Load> {
    let dir = tempfile::tempdir().unwrap();
    for folder in ["payload", "workloads"] {
        fs::create_dir(dir.path().join(folder)).unwrap();
    }
    fs::write(dir.path().join("payload/100.data"), [7; 100]).unwrap();
    let path = dir.path().join("workloads").join(name);
    fs::write(&path, bytes).unwrap();
    let arguments = [
        &["corelog-bench", "--workload", path.to_str().unwrap()],
        flags,
    ];
    let args = Args::try_parse_from(arguments.concat())?.checked()?;
    let file = Plan::of_run(&args, &[0, 1])?.openmessaging.unwrap();
    Ok(file.load.clone())
}

#[test]
fn a_file_is_read_as_editors_save_it() {
    let plain = plan("a.yaml", FILE.as_bytes(), &[]).unwrap();
    assert_eq!((plain.producers(), plain.consumers()), (6, 4));
    assert_eq!((plain.warm_up_ms, plain.duration_ms), (60_000, 300_000));
    assert_eq!(plain.backlog_bytes, 100 << 30);
    let loose = FILE
        .replace("50000", "50_000")
        .replace("topics: 2", "topics: '2'");
    assert_eq!(plan("a.yaml", loose.as_bytes(), &[]).unwrap(), plain);
    let windows = format!("\u{feff}{}", FILE.replace('\n', "\r\n"));
    let utf16 = Vec::from_iter(windows.encode_utf16().flat_map(u16::to_le_bytes));
    for (name, bytes) in [("A.YAML", windows.as_bytes()), ("a.yml", &utf16)] {
        assert_eq!(plan(name, bytes, &[]).unwrap(), plain);
    }
}

#[test]
fn rate_and_duration_scale_the_warm_up_and_the_backlog() {
    let flags = ["--rate", "5000", "--duration", "30"];
    let load = plan("a.yaml", FILE.as_bytes(), &flags).unwrap();
    assert_eq!(
        (load.rate, load.warm_up_ms, load.duration_ms),
        (Some(5000), 6_000, 30_000)
    );
    assert_eq!(load.backlog_bytes, 1 << 30);
    let load = plan("a.yaml", FILE.as_bytes(), &["--backlog", "1MiB"]).unwrap();
    assert_eq!(load.backlog_bytes, 1 << 20);
}

#[test]
fn the_file_chooses_the_interval_and_a_long_run_has_a_bounded_number() {
    let interval_ms = |end: &str| {
        let file = FILE.replace("Minutes: 5", &format!("Minutes: {end}"));
        plan("a.yaml", file.as_bytes(), &[]).map(|it| it.interval().as_millis())
    };
    assert_eq!(interval_ms("5").unwrap(), 10_000);
    assert_eq!(interval_ms("1440").unwrap(), 90_000);
    assert_eq!(interval_ms("5\nsampleRateMillis: 250").unwrap(), 250);
    let error = interval_ms("1440\nsampleRateMillis: 250").unwrap_err();
    assert!(error.to_string().contains("at least 4320"), "{error}");
}

#[test]
fn a_bad_file_is_refused_with_the_cause() {
    for (old, new, cause) in [
        ("topics:", "topic:", "unknown field `topic`"),
        ("topics: 2", "topics: 0", "topics is 0"),
        (
            "100.data",
            "none.data",
            "none.data is not in the current directory",
        ),
        (
            "messageSize: 100",
            "messageSize: 99",
            "has 100 bytes, but messageSize is 99",
        ),
        (
            "name: Bücher",
            "sampleRateMillis: 0",
            "sampleRateMillis is 0",
        ),
        ("50000", "0", "a backlog needs a fixed rate"),
        ("Minutes: 5", "Minutes: .nan", "testDurationMinutes is NaN"),
        (
            "name: Bücher",
            "keyDistributor: ODD",
            "unknown variant `ODD`",
        ),
    ] {
        let error = plan("a.yaml", FILE.replace(old, new).as_bytes(), &[]).unwrap_err();
        let error = format!("{error:#}");
        assert!(error.contains("a.yaml") && error.contains(cause), "{error}");
    }
    let error = plan("a.yaml", FILE.as_bytes(), &["--partitions", "3"]).unwrap_err();
    assert!(error.to_string().contains("--partitions does not apply"));
}

#[test]
fn the_examples_are_valid() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../workloads/openmessaging");
    let loads = fs::read_dir(dir)
        .unwrap()
        .map(|it| read(&it.unwrap().path()).unwrap());
    assert_eq!(loads.count(), 3);
}
