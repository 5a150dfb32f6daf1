//! The tool as its users run it: arguments, exit codes, and what it leaves behind.

use std::io::Read;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use serde_json::Value;

use crate::prerequisites::{skip, without_io_uring};

fn bench(dir: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_corelog-bench"));
    command.arg("--data-dir").arg(dir).args(arguments);
    command
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// The report of a run that must succeed.
fn report_of(command: &mut Command) -> Value {
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    serde_json::from_slice(&output.stdout).unwrap()
}

fn is_empty(dir: &Path) -> bool {
    dir.read_dir().unwrap().next().is_none()
}

/// A directory on the file system of the repository, which supports direct I/O where `/tmp` may
/// not.
fn dir() -> tempfile::TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

#[test]
fn a_value_out_of_range_is_rejected_with_its_range() {
    let dir = dir();
    let output = bench(dir.path(), &["--record-size", "8"]).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let error = stderr(&output);
    assert!(
        error.contains("--record-size 8 B is out of range: 32 B to 16 MiB"),
        "{error}"
    );
    assert!(is_empty(dir.path()));
}

#[test]
fn verifying_one_broker_at_acks_1_is_a_wrong_command_line() {
    let dir = dir();
    let output = bench(dir.path(), &["--verify", "--acks", "1"])
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(stderr(&output).contains("or 1 with --cluster"));
}

#[test]
fn a_broker_that_does_not_respond_is_an_error_with_its_address() {
    let free_port = {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.local_addr().unwrap()
    };
    let output = Command::new(env!("CARGO_BIN_EXE_corelog-bench"))
        .args(["--brokers", &free_port.to_string(), "--records", "1"])
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1));
    let error = stderr(&output);
    assert!(error.contains(&free_port.to_string()), "{error}");
}

#[test]
fn the_default_report_fits_a_screen_and_answers_three_questions() {
    let dir = dir();
    let output = bench(dir.path(), &["--duration", "3"]).output().unwrap();
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(text.lines().count() <= 45, "{text}");
    let mut lines = text.lines();
    for start in [
        "How much can it take?",
        "  sync: acknowledged after fsync",
        "    large batches of 1 MiB, ",
        "    keyed batches of 16 KiB, 1",
        "  written: ",
        "How long does a record take",
        "  sync",
        "    keyed batches, 1",
        "What is the limit?",
        "  At sync, the limit is",
    ] {
        let line = lines.find(|it| it.starts_with(start));
        let line = line.unwrap_or_else(|| panic!("`{start}` is not in its place:\n{text}"));
        assert!(line.chars().count() <= 100, "{line}");
    }
    let rows = text.lines().filter(|it| it.starts_with("    "));
    assert_eq!(
        rows.filter(|it| it.split(' ').any(|word| word == "s"))
            .count(),
        8,
        "{text}"
    );
    assert!(is_empty(dir.path()), "files were left behind");
}

#[test]
fn a_sweep_measures_each_number_of_shards_beside_the_bare_loop() {
    let dir = dir();
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let (_, allowed) = status.split_once("Cpus_allowed_list:").unwrap();
    let core = allowed.trim().split([',', '-', '\n']).next().unwrap();
    let flags =
        format!("--sweep-cores 1,3 --cores {core},{core},{core} --duration 3 --format json");
    let sweep = report_of(&mut bench(dir.path(), &Vec::from_iter(flags.split(' '))));
    let large = &sweep["curves"][0]["points"];
    for (point, shards) in [(&large[0], 1), (&large[1], 3)] {
        assert_eq!(point["shards"], shards);
        assert!(point["mb_per_s"].as_f64() > Some(0.0), "{point}");
        assert!(point["bare_loop_mb_per_s"].as_f64() > Some(0.0), "{point}");
    }
    let keyed = &sweep["curves"][1]["points"][1]["busiest_shard"];
    assert_eq!([&keyed["of_shards"], &keyed["partitions"]], [3, 34]);
    assert!(is_empty(dir.path()), "files were left behind");
}

#[test]
fn a_short_run_reads_every_record_back_and_leaves_nothing_behind() {
    let dir = dir();
    let arguments = [
        "--records",
        "3000",
        "--partitions",
        "3",
        "--producers",
        "2",
        "--consumers",
        "2",
        "--format",
        "json",
    ];
    let report = report_of(&mut bench(dir.path(), &arguments));
    let verdict = &report["verdict"];
    // Four produce figures, and the latency part's records.
    assert!(verdict["sent"].as_u64().unwrap() > 4 * 3000, "{verdict}");
    assert_eq!(verdict["acknowledged"], verdict["sent"]);
    assert_eq!(verdict["read_back"], verdict["sent"]);
    assert_eq!(verdict["damaged"], 0);
    for figure in report["throughput"].as_array().unwrap() {
        assert!(figure["mb_per_s"].as_f64().unwrap() > 0.0, "{figure}");
        assert!(
            figure["ceiling"]["share"].as_f64().unwrap() > 0.0,
            "{figure}"
        );
    }
    assert_eq!(report["latency"].as_array().unwrap().len(), 2);
    assert_eq!(report.get("group"), None);
    assert!(is_empty(dir.path()), "files were left behind");
}

#[test]
fn a_run_leaves_a_page_and_a_log_of_histograms_and_its_report_can_be_compared() {
    let (dir, results) = (dir(), dir());
    let path = |name: &str| results.path().join(name).display().to_string();
    let [report, page, log, comparison] = [
        "report.json",
        "page.html",
        "latency.hlog",
        "comparison.html",
    ]
    .map(path);
    let arguments = [
        "--records",
        "300",
        "--durability",
        "written",
        "--batch-size",
        "16KiB",
        "--output",
        &report,
        "--html",
        &page,
        "--histograms",
        &log,
    ];
    let run = bench(dir.path(), &arguments).output().unwrap();
    assert_eq!(run.status.code(), Some(0), "{}", stderr(&run));
    let shown = std::fs::read_to_string(&page).unwrap();
    assert!(shown.contains("--records 300") && shown.contains("<svg"));
    assert!(shown.contains("<dd>1 broker, replication factor 1</dd>"));
    let log = std::fs::read_to_string(log).unwrap();
    assert!(log.contains("Tag=produce-written-16-KiB,"), "{log}");

    // The page holds the same report.
    let renamed = report.replace(".json", "\x1b[2J.json");
    std::fs::rename(&report, &renamed).unwrap();
    let compare = ["compare", &renamed, &page, "--html", &comparison];
    let compared = Command::new(env!("CARGO_BIN_EXE_corelog-bench"))
        .args(compare)
        .output()
        .unwrap();
    assert_eq!(compared.status.code(), Some(0), "{}", stderr(&compared));
    let text = String::from_utf8(compared.stdout).unwrap();
    assert!(
        text.contains(r"\x1b[2J") && !text.contains('\x1b'),
        "{text:?}"
    );
    let line = text.lines().find(|line| line.starts_with("produce"));
    assert!(line.unwrap().ends_with("1.00"), "{text}");
    assert!(
        std::fs::read_to_string(comparison)
            .unwrap()
            .contains("<table")
    );
}

#[test]
fn the_knee_lies_below_a_rate_that_was_not_sustained() {
    let dir = dir();
    let arguments = [
        "--records",
        "300",
        "--durability",
        "memory",
        "--batch-size",
        "16KiB",
        "--knee",
        "200",
        "--format",
        "json",
    ];
    let report = report_of(&mut bench(dir.path(), &arguments));
    let knee = &report["knees"][0];
    let highest = knee["highest_rate"].as_u64().unwrap();
    let steps = knee["steps"].as_array().unwrap();
    let rates = |sustained: bool| {
        let steps = steps
            .iter()
            .filter(move |it| it["is_sustained"] == sustained);
        steps.map(|it| it["rate"].as_u64().unwrap())
    };
    assert_eq!(rates(true).max(), Some(highest), "{knee}");
    // A failed rate may have been sustained on its retry.
    assert!(rates(false).any(|rate| rate > highest), "{knee}");
    // Records sent during overload are read back too.
    assert_eq!(report["verdict"]["read_back"], report["verdict"]["sent"]);
}

/// Prints a built-in workload, edits it and runs it.
#[test]
fn a_workload_that_was_printed_is_a_file_to_run() {
    let print = |arguments: &[&str]| {
        let output = Command::new(env!("CARGO_BIN_EXE_corelog-bench"))
            .arg("workloads")
            .args(arguments)
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
        String::from_utf8(output.stdout).unwrap()
    };
    let list = print(&[]);
    assert!(
        list.lines().any(|line| line.starts_with("commit-latency ")),
        "{list}"
    );

    let (dir, files) = (dir(), dir());
    let file = files.path().join("mine.toml");
    let changed = print(&["commit-latency"]).replace("duration = 10", "duration = 0.5");
    let changed = changed.replace("warm-up = 1", "warm-up = 0.1\nname = \"mine\"");
    std::fs::write(&file, changed).unwrap();
    let arguments = ["--workload", file.to_str().unwrap(), "--format", "json"];
    let report = report_of(&mut bench(dir.path(), &arguments));
    let lines = report["latency"].as_array().unwrap();
    assert_eq!(lines.len(), 3, "{lines:?}");
    let mut measured = 0;
    for line in lines {
        assert!(line["what"].as_str().unwrap().starts_with("mine, "));
        assert_eq!(line["until"], "acknowledged");
        let counted = line["count"].as_u64().unwrap();
        assert!(counted > 0, "{line}");
        measured += counted;
        let ceiling = |name: &str| line["ceiling"][name].as_f64().unwrap();
        assert!(ceiling("p50_us") > 0.0, "{line}");
        assert!(ceiling("p99_us") >= ceiling("p50_us"), "{line}");
    }
    assert_eq!(report["workloads"][0]["kind"], "commit-latency");
    assert_eq!(report["throughput"].as_array().unwrap().len(), 0);
    let verdict = &report["verdict"];
    assert_eq!(verdict["read_back"], verdict["sent"], "{verdict}");
    // What is due in the warm-up is sent and not measured.
    assert!(verdict["sent"].as_u64().unwrap() > measured, "{verdict}");
    assert!(is_empty(dir.path()), "files were left behind");
}

#[test]
fn every_kind_of_workload_is_measured_and_its_records_come_back() {
    const FILE: &str = r#"
[[workload]]
kind = "produce"
durability = "written"
records = 3000
slices = 2
warm-up = 0.05

[[workload]]
kind = "many-partitions"
partitions = 20
records = 4000
slices = 2
producers = 2

[[workload]]
kind = "consume"
duration = 0.3
slices = 2

[[workload]]
kind = "fan-out"
consumers = 3
duration = 0.3

[[workload]]
kind = "end-to-end"
rate = 2000
duration = 0.4

[[workload]]
kind = "mixed"
rate = 1000
duration = 0.4

[[workload]]
kind = "steady"
durability = "written"
partitions = 2
slices = 1
duration = 0.2

[[workload]]
kind = "full-speed"
duration = 0.3
"#;
    let (dir, files) = (dir(), dir());
    let file = files.path().join("all.toml");
    std::fs::write(&file, FILE).unwrap();
    let arguments = ["--workload", file.to_str().unwrap(), "--format", "json"];
    let page = files.path().join("page.html");
    let report = report_of(bench(dir.path(), &arguments).arg("--html").arg(&page));
    let reported = |table: &str| {
        let lines = report[table].as_array().unwrap().iter();
        lines
            .map(|line| line["what"].as_str().unwrap().to_owned())
            .collect::<Vec<_>>()
    };
    assert_eq!(
        reported("throughput"),
        [
            "produce, written, 1 MiB",
            "many-partitions, sync, 512 KiB",
            "consume from the tail",
            "consume from the beginning",
            "fan-out, sync",
            "mixed, sync, catching up",
        ]
    );
    assert_eq!(
        reported("latency"),
        [
            "end-to-end, sync, 2000 records/s",
            "mixed, sync, 1000 records/s",
            "steady, written, half load",
        ]
    );
    for figure in report["throughput"].as_array().unwrap() {
        assert!(figure["mb_per_s"].as_f64().unwrap() > 0.0, "{figure}");
        assert!(
            figure["ceiling"]["share"].as_f64().unwrap() > 0.0,
            "{figure}"
        );
    }
    assert_eq!(
        report["throughput"][1]["ceiling"]["name"], "one partition",
        "{report}"
    );
    let full_speed = &report["sustained"][1];
    assert_eq!(full_speed["what"], "full-speed, sustained, sync, 1 MiB");
    assert_eq!(full_speed["ceiling"]["name"], "bare loop");
    assert!(full_speed["longest_pause_us"].as_f64().unwrap() > 0.0);
    let (sustained, steady) = (&report["sustained"][0], &report["steady"][0]);
    assert_eq!(sustained["ceiling"]["name"], "bare loop");
    let half = sustained["records_per_s"].as_f64().unwrap() / 2.0;
    assert!((steady["rate"].as_f64().unwrap() - half).abs() <= 1.0);
    for side in ["broker", "bare_loop"] {
        let p99 = steady[side]["median_second_p99_us"].as_f64().unwrap();
        assert!(p99 > 0.0, "{steady}");
    }
    assert!(steady["broker_cpu"]["per_record_us"].is_f64(), "{steady}");
    assert!(steady["process_memory"]["start_bytes"].is_u64(), "{steady}");
    let page = std::fs::read_to_string(page).unwrap();
    assert!(page.contains("flush included") && page.contains("p99 of each second"));
    let verdict = &report["verdict"];
    assert!(verdict["sent"].as_u64().unwrap() > 3000 + 2 * 4000);
    assert_eq!(verdict["read_back"], verdict["sent"], "{verdict}");
    assert!(is_empty(dir.path()), "files were left behind");
}

#[test]
fn many_clients_are_measured_beside_an_echo() {
    let dir = dir();
    let file = dir.path().join("mine.toml");
    let text =
        "[[workload]]\nkind = 'many-clients'\nproducers = 60\npartitions = 3\nduration = 0.2";
    std::fs::write(&file, text).unwrap();
    let arguments = ["--workload", file.to_str().unwrap(), "--format", "json"];
    let report = report_of(&mut bench(dir.path(), &arguments));
    for line in [&report["throughput"][0], &report["latency"][0]] {
        assert_eq!(line["what"], "many-clients, sync, 60 in flight");
        assert!(line["ceiling"]["share"].as_f64().unwrap() > 0.0, "{line}");
    }
    let measured = report["latency"][0]["count"].as_u64().unwrap();
    assert!(measured >= 60);
    assert!(report["verdict"]["read_back"].as_u64().unwrap() > measured);
}

#[test]
fn more_clients_than_open_files_are_rejected_with_the_remedy() {
    let dir = dir();
    let output = Command::new("sh")
        .args([
            "-c",
            "ulimit -n 1024 && exec \"$0\" --workload many-clients",
        ])
        .arg(env!("CARGO_BIN_EXE_corelog-bench"))
        .current_dir(dir.path())
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1));
    let error = stderr(&output);
    assert!(error.contains("is 1024: raise it with `ulimit"), "{error}");
}

#[test]
fn a_workload_that_cannot_be_is_rejected_before_anything_starts() {
    let dir = dir();
    let files = tempfile::tempdir().unwrap();
    let file = files.path().join("odd.toml");
    std::fs::write(&file, "[[workload]]\nkind = \"mixed\"\nrate = 9").unwrap();
    let file = file.to_str().unwrap();
    let output = bench(dir.path(), &["--workload", file]).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let error = stderr(&output);
    assert!(
        error.contains(file) && error.contains("rate = 9 without a duration"),
        "{error}"
    );
    assert!(is_empty(dir.path()));
}

#[test]
fn what_cannot_be_written_or_read_is_reported_with_its_path() {
    let dir = dir();
    let nowhere = dir.path().join("nowhere").join("page.html");
    let nowhere = nowhere.to_str().unwrap();
    for flag in ["--html", "--histograms"] {
        let output = bench(dir.path(), &[flag, nowhere]).output().unwrap();
        assert_eq!(output.status.code(), Some(1));
        assert!(stderr(&output).contains(nowhere), "{}", stderr(&output));
    }
    let no_report = dir.path().join("no.json");
    std::fs::write(&no_report, "{\"a\": 1}").unwrap();
    let no_report = no_report.to_str().unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_corelog-bench"))
        .args(["compare", no_report, no_report])
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1));
    let reported = stderr(&output);
    assert!(
        reported.contains(no_report) && reported.contains("--format json"),
        "{reported}"
    );
}

#[test]
fn without_io_uring_a_run_succeeds_and_its_reports_say_so() {
    let Some(mut command) = without_io_uring(env!("CARGO_BIN_EXE_corelog-bench")) else {
        return;
    };
    let dir = dir();
    let page = dir.path().join("report.html");
    command.arg("--data-dir").arg(dir.path());
    command.arg("--html").arg(&page);
    command.args(["--duration", "3", "--record-size", "1024"]);
    let report = report_of(command.args(["--format", "json"]));
    let fallback = report["machine"]["io_fallback"].as_str().unwrap();
    let remedies = ["seccomp profile", "kernel.io_uring_disabled=0"];
    assert!(
        remedies.iter().any(|it| fallback.contains(it)),
        "{fallback}"
    );
    let page = std::fs::read_to_string(page).unwrap();
    assert!(page.contains("Warning: io_uring is"));
}

#[test]
fn two_cores_share_the_load_and_no_request_meets_the_wrong_one() {
    let cores = std::thread::available_parallelism().unwrap().get();
    if cores < 2 {
        return skip("it needs two cores");
    }
    let dir = dir();
    let arguments = [
        "--cores",
        "2",
        "--partitions",
        "64",
        "--records",
        "12000",
        "--durability",
        "written",
        "--batch-size",
        "16KiB",
        "--format",
        "json",
    ];
    let report = report_of(&mut bench(dir.path(), &arguments));
    let broker = &report["broker"];
    assert_eq!(broker["mesh_hops"], 0, "{broker}");
    let shards = broker["bytes_by_shard"].as_array().unwrap();
    let bytes: Vec<u64> = shards.iter().map(|bytes| bytes.as_u64().unwrap()).collect();
    assert_eq!(bytes.len(), 2, "{broker}");
    let least = bytes.iter().sum::<u64>() * 3 / 10;
    assert!(least > 0, "{broker}");
    assert!(bytes.iter().all(|&bytes| bytes >= least), "{broker}");
}

#[test]
fn a_group_without_a_partition_for_the_member_that_joins_is_rejected() {
    let dir = dir();
    let arguments = ["--group", "4", "--partitions", "4"];
    let output = bench(dir.path(), &arguments).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let error = stderr(&output);
    assert!(
        error.contains("--group 4 with --partitions 4: one more member joins"),
        "{error}"
    );
    assert!(is_empty(dir.path()));
}

#[test]
fn a_group_reads_everything_while_a_member_joins_and_leaves() {
    let dir = dir();
    let arguments = [
        "--group",
        "3",
        "--partitions",
        "7",
        "--producers",
        "2",
        "--consumers",
        "2",
        "--records",
        "4000",
        "--durability",
        "written",
        "--batch-size",
        "16KiB",
        "--format",
        "json",
    ];
    let report = report_of(&mut bench(dir.path(), &arguments));
    let group = &report["group"];
    assert_eq!(
        (&group["members"], &group["partitions"]),
        (&3.into(), &7.into())
    );
    let throughput = &group["throughput"];
    for rate in ["mb_per_s", "records_per_s"] {
        assert!(throughput[rate].as_f64().unwrap() > 0.0, "{throughput}");
    }
    let beside = &throughput["ceiling"];
    assert_eq!(beside["name"], "plain consumers");
    let share = throughput["mb_per_s"].as_f64().unwrap() / beside["mb_per_s"].as_f64().unwrap();
    assert!(
        (beside["share"].as_f64().unwrap() - share).abs() < 1e-9,
        "{throughput}"
    );

    let rebalance = &group["rebalance"];
    for time in ["joining_us", "leaving_us", "longest_pause_us"] {
        assert!(
            rebalance[time].as_f64().unwrap() > 0.0,
            "{time}: {rebalance}"
        );
    }
    // A member commits before it leaves, so nothing is redelivered.
    assert_eq!(rebalance["delivered_twice"], 0, "{rebalance}");
    // Three times what was written once, and all of the load.
    let load = rebalance["records"].as_u64().unwrap();
    assert!(load > 0, "{rebalance}");
    let verdict = &group["verdict"];
    assert_eq!(verdict["sent"], 3 * 4000 + load, "{verdict}");
    assert_eq!(verdict["read_back"], verdict["sent"], "{verdict}");
    assert_eq!(verdict["damaged"], 0, "{verdict}");
    // The produce figure's records, and those that plain consumers read beside the group.
    let sent = report["verdict"]["sent"].as_u64().unwrap();
    assert!(sent >= 2 * 4000, "{}", report["verdict"]);
    assert!(is_empty(dir.path()), "files were left behind");
}

/// At acks=0 a producer is done once its bytes are in the socket. Reading the end offsets right
/// away would miss the records in flight and report them as lost.
#[test]
fn records_sent_without_acknowledgements_are_waited_for() {
    let dir = dir();
    let arguments = [
        "--acks",
        "0",
        "--records",
        "20000",
        "--durability",
        "sync",
        "--batch-size",
        "1MiB",
        "--format",
        "json",
    ];
    let report = report_of(&mut bench(dir.path(), &arguments));
    let verdict = &report["verdict"];
    assert!(verdict["sent"].as_u64().unwrap() > 20_000, "{verdict}");
    assert_eq!(verdict["read_back"], verdict["sent"]);
}

#[test]
fn an_interrupted_run_leaves_nothing_behind() {
    let dir = dir();
    let mut child = bench(dir.path(), &["--duration", "600"])
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    while is_empty(dir.path()) {
        assert!(child.try_wait().unwrap().is_none(), "it ended by itself");
        std::thread::yield_now();
    }
    let interrupt = Command::new("kill")
        .args(["-INT", &child.id().to_string()])
        .status()
        .unwrap();
    assert!(interrupt.success());
    let mut message = String::new();
    child
        .stderr
        .take()
        .unwrap()
        .read_to_string(&mut message)
        .unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(130), "{message}");
    assert!(is_empty(dir.path()), "files were left behind");
}

#[test]
fn transactions_are_measured_beside_the_same_work_without_them() {
    let dir = dir();
    let arguments = ["--transactions", "--duration", "3", "--format", "json"];
    let report = report_of(&mut bench(dir.path(), &arguments));
    let rows = report["rows"].as_array().unwrap();
    assert_eq!(rows.len(), 6);
    for row in rows {
        let [with, without, ratio] =
            ["with", "without", "ratio"].map(|it| row[it].as_f64().unwrap());
        assert!(with > 0.0 && without > 0.0, "{row}");
        assert!((ratio * without / with - 1.0).abs() < 1e-9, "{row}");
    }
    assert!(is_empty(dir.path()));
}
