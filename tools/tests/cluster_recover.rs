//! `corelog cluster recover` on the directory of one broker. `broker/tests/cluster` loses a real
//! quorum.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Output, Stdio};

use serde_json::{Value, json};

use crate::harness::{TestBroker, assert_rejected, corelog};

fn recover(directories: &[&Path], options: &[&str], response: &str) -> Output {
    let mut command = corelog(&[&["cluster", "recover"], options].concat());
    for dir in directories {
        command.arg("--data-dir").arg(dir);
    }
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    // It may have ended without asking.
    let _ = child.stdin.take().unwrap().write_all(response.as_bytes());
    child.wait_with_output().unwrap()
}

/// Copies the files that the command reads.
fn copy_metadata(from: &Path, to: &Path) {
    fs::create_dir_all(to.join("metadata")).unwrap();
    fs::copy(from.join("meta.properties"), to.join("meta.properties")).unwrap();
    for file in fs::read_dir(from.join("metadata"))
        .unwrap()
        .map(Result::unwrap)
    {
        fs::copy(file.path(), to.join("metadata").join(file.file_name())).unwrap();
    }
}

#[test]
fn the_furthest_copy_is_recovered_once_somebody_has_said_yes() {
    let root = tempfile::tempdir().unwrap();
    let [dir, behind] = ["data", "behind"].map(|name| root.path().join(name));
    let mut broker = TestBroker::start(&dir);
    broker.run(&["topic", "create", "first"]);
    copy_metadata(&dir, &behind);
    broker.run(&["topic", "create", "second"]);
    assert_rejected(&recover(&[&dir], &["--yes"], ""), 1, "is in use by process");
    broker.kill();

    let snapshot = || fs::read(dir.join("metadata/snapshot")).unwrap();
    let before = snapshot();
    let shown = recover(&[&behind, &dir], &["--dry-run", "--format", "json"], "");
    let shown: Value = serde_json::from_slice(&shown.stdout).unwrap();
    let of =
        |copy: usize| json!(["topics", "chosen", "voters"].map(|it| &shown["copies"][copy][it]));
    assert_eq!(
        [of(0), of(1)],
        [json!([1, false, [1]]), json!([2, true, [1]])]
    );
    assert_eq!(shown["done"], false);
    for response in ["", "no\n"] {
        assert_rejected(&recover(&[&dir], &[], response), 1, "nothing was changed");
    }
    assert_rejected(
        &recover(&[root.path()], &["--yes"], ""),
        1,
        "no `meta.properties`",
    );
    let other = root.path().join("other");
    TestBroker::start(&other).kill();
    assert_rejected(
        &recover(&[&dir, &other], &["--yes"], ""),
        1,
        "folders of one cluster",
    );
    assert_eq!(snapshot(), before);

    // A directory that was prepared to join by mistake can still be recovered.
    assert!(recover(&[&dir], &["--join", "--yes"], "").status.success());
    let done = recover(&[&behind, &dir], &[], "yes\n");
    let message = String::from_utf8(done.stdout).unwrap();
    assert!(
        message.contains("Lost: ") && message.contains("Done. Start broker 1"),
        "{message}"
    );
    let broker = TestBroker::start(&dir);
    broker.run(&["topic", "describe", "first", "second"]);
    broker.run(&["topic", "create", "third"]);
}
