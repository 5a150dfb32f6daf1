//! `corelog doctor` checks the machine for the engine that the broker would use.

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
