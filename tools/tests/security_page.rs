//! Runs the commands with which `broker/docs/security.md` secures a new broker.

use std::path::Path;
use std::process::Command;

use corelog_harness::broker_binary;

use crate::harness::Running;

const PAGE: &str = include_str!("../../broker/docs/security.md");

fn shell(dir: &Path, script: &str) -> Command {
    let programs = [Path::new(env!("CARGO_BIN_EXE_corelog")), broker_binary()];
    let [tool, broker] = programs.map(|it| it.parent().unwrap().display());
    let path = format!("{tool}:{broker}:{}", std::env::var("PATH").unwrap());
    let mut command = Command::new("bash");
    command
        .args(["-exc", script])
        .current_dir(dir)
        .env("PATH", path);
    command
}

fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_page_leads_from_nothing_to_tls_users_and_acls() {
    let dir = tempfile::tempdir().unwrap();
    let section = PAGE
        .split("\n## ")
        .find(|it| it.starts_with("A secure broker"))
        .unwrap();
    let script: String = section
        .split("```")
        .filter_map(|it| it.strip_prefix("sh\n"))
        .collect();
    let (until_broker, rest) = script.split_once(" &\n").unwrap();
    let (preparation, broker) = until_broker.rsplit_once('\n').unwrap();
    run(&mut shell(dir.path(), preparation));

    let broker = format!(
        "exec {broker} --{{,kafka-,http-}}listen=127.0.0.1:0 --cores=1 \
         --set=journal.file.bytes=4MiB --set=offsets.topic.num.partitions=1 2> log"
    );
    let mut broker = shell(dir.path(), &broker);
    // As when the operator restarts it in the same shell.
    broker.env("CORELOG_CLIENT_CONFIG", "secure/client.properties");
    let mut broker = Running::start(broker);
    let address = broker.next_line().replace("native ", "");
    let rest = rest.replace("# fails with", "2>&1 | grep");
    let printed = run(shell(dir.path(), &rest).env("CORELOG_BROKERS", address));
    assert!(printed.contains("\n1\n2\n3\n"), "{printed}");
}
