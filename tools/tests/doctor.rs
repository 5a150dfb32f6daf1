//! `corelog doctor` checks the machine for the engine that the broker would use.

use std::os::unix::fs::symlink;
use std::process::Command;

use crate::harness::corelog;

#[test]
fn io_engine_comes_from_the_environment_or_else_the_file() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("broker.toml"), "io.engine = 'epoll'").unwrap();
    for (variable, demands_epoll) in [(None, true), (Some("auto"), false), (Some("epoll"), true)] {
        let mut command = corelog(&["doctor", "--config", "broker.toml"]);
        command.current_dir(&dir).env_remove("CORELOG_IO_ENGINE");
        command.envs(variable.map(|it| ("CORELOG_IO_ENGINE", it)));
        let report = String::from_utf8(command.output().unwrap().stdout).unwrap();
        assert_eq!(
            report.contains("as io.engine demands"),
            demands_epoll,
            "{report}"
        );
        assert_eq!(report.contains("io_uring"), !demands_epoll, "{report}");
    }
}

#[test]
fn the_memory_account_is_summed_and_a_setting_that_exceeds_it_is_named() {
    let dir = tempfile::tempdir().unwrap();
    for (tiering, fits) in [("16 MiB", true), ("1024 GiB", false)] {
        let mut command = corelog(&["doctor", "--format", "json"]);
        command
            .current_dir(&dir)
            .env("CORELOG_REMOTE_LOG_MEMORY_BYTES", tiering);
        let report: serde_json::Value =
            serde_json::from_slice(&command.output().unwrap().stdout).unwrap();
        let memory = &report["memory"];
        let parts = memory["parts"].as_object().unwrap().values();
        let sum: u64 = parts.map(|it| it.as_u64().unwrap()).sum();
        assert_eq!(memory["total_bytes"], sum);
        let exceeds = sum > memory["limit_bytes"].as_u64().unwrap();
        assert!(!(fits && exceeds), "{report}");
        let is_named = report["findings"]
            .to_string()
            .contains("lower remote.log.memory.bytes");
        assert_eq!(is_named, exceeds, "{report}");
    }
}

#[test]
fn the_cores_of_the_shards_are_printed() {
    let dir = tempfile::tempdir().unwrap();
    let report = |cores: &str| -> serde_json::Value {
        let mut command = corelog(&["doctor", "--format", "json"]);
        command.current_dir(&dir).env("CORELOG_CORES", cores);
        serde_json::from_slice(&command.output().unwrap().stdout).unwrap()
    };
    let absent = report("100000,")["findings"].to_string();
    let (_, allowed) = absent.split_once("but this process may use only ").unwrap();
    let cpu: u64 = allowed.split([',', '.']).next().unwrap().parse().unwrap();
    let twice = report(&format!("{cpu},{cpu}"));
    assert_eq!(twice["pinned_cpus"], serde_json::json!([cpu, cpu]));
    assert!(
        twice["findings"].to_string().contains("runs 2 shards"),
        "{twice}"
    );
}

#[test]
fn a_path_that_cannot_become_a_directory_is_a_blocker() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("file"), "").unwrap();
    symlink("nowhere", dir.path().join("dangling")).unwrap();
    symlink(".", dir.path().join("linked")).unwrap();
    let blocked = ["file", "file/", "file/data", "dangling", "dangling/"];
    for path in blocked.into_iter().chain(["linked", "new/data"]) {
        let mut command = corelog(&["doctor", "--data-dir", path]);
        let output = command.current_dir(&dir).output().unwrap();
        let report = String::from_utf8(output.stdout).unwrap();
        let is_blocked = output.status.code() == Some(1) && report.contains("is no directory");
        assert_eq!(is_blocked, blocked.contains(&path), "{path}: {report}");
    }
}

#[test]
fn a_limit_of_the_file_size_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let mut limited = Command::new("sh");
    limited.args(["-c", r#"ulimit -f 2000 && exec "$0" doctor"#]);
    limited.arg(corelog(&[]).get_program()).current_dir(&dir);
    let report = String::from_utf8(limited.output().unwrap().stdout).unwrap();
    assert!(report.contains("`ulimit -f unlimited`"), "{report}");
}
