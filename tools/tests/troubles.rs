//! `/health`, `cluster health`, `cluster describe`, the console and the metrics report the same troubles.

use std::fs;

use corelog_harness::{Cluster, Metrics, until};
use serde_json::Value;

use crate::harness::console::Console;
use crate::harness::corelog;

/// The first finding of this kind.
fn finding<'a>(report: &'a Value, kind: &str) -> Option<&'a Value> {
    let mut findings = report["findings"].as_array()?.iter();
    findings.find(|it| it["kind"] == kind)
}

/// A dedicated controller accepts no clients, so only a broker can tell the tools of it.
#[test]
fn a_controllers_failed_renewal_shows_everywhere_and_halts_no_rolling_restart() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    assert!(
        corelog(&["cert", "create", &path("")])
            .output()
            .unwrap()
            .status
            .success()
    );
    let (certificate, own) = (path("broker.pem"), path("controller.pem"));
    fs::copy(&certificate, &own).unwrap();
    let any_host = "ssl.endpoint.identification.algorithm=";
    let settings = fs::read_to_string(path("broker.toml")).unwrap();
    let mut cluster = Cluster::plan(&[1, 2], &format!("{settings}{any_host}\"\"\n"));
    let keystore = format!("ssl.keystore.location={own}");
    cluster.spawn(
        1,
        &["--set", "process.roles=controller", "--set", &keystore],
    );
    cluster.spawn(2, &["--set", "process.roles=broker"]);
    cluster.wait_for(&[1, 2]);

    let (broker, client) = (cluster.address(2).to_string(), path("client.properties"));
    let login = ["--client-config", &client, "-X", any_host];
    let run = |line: &str| {
        let mut command = corelog(&["-b", &broker, "--format=json"]);
        let output = command.args(login).args(line.split(' ')).output().unwrap();
        let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        (output.status.code(), report)
    };
    until(|| run("cluster health").0 == Some(0));
    let mut console = Console::start(
        &broker,
        &[&login[..], &["--http-listen=127.0.0.1:0"]].concat(),
    );
    let served = console.command.next_line();
    let exporter = served.split('/').nth(2).unwrap().parse().unwrap();
    let exported = |metrics: Metrics| {
        let labels =
            r#"{kind="certificate",impact="degraded",runbook="broker/docs/tls.md#renewal"}"#;
        metrics.sum_or_zero("corelog_findings", labels)
    };

    fs::remove_file(&own).unwrap();
    let cause = "the previous certificates stay in use";
    until(|| cluster.broker(1).health().body.contains(cause));
    let names_it = |report: &Value| {
        finding(report, "certificate").is_some_and(|it| {
            let what = it["what"].as_str().unwrap();
            what.starts_with(&format!("node 1: {cause}"))
                && it["manual"] == "broker/docs/tls.md#renewal"
        })
    };
    until(|| names_it(&run("cluster describe").1));
    console.until("overview", names_it);
    until(|| {
        exported(cluster.broker(1).metrics()) == 1.0 && exported(Metrics::read(exporter)) == 1.0
    });
    for (line, expected) in [("cluster health --wait", 0), ("cluster health --strict", 1)] {
        until(|| {
            let (code, health) = run(line);
            code == Some(expected) && health["status"] == "degraded" && names_it(&health)
        });
    }

    fs::copy(&certificate, &own).unwrap();
    console.until("overview", |it| !names_it(it));
    until(|| exported(cluster.broker(1).metrics()) == 0.0);
}
