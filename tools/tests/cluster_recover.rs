//! `corelog cluster recover` on the directory of one broker. `broker/tests/cluster` loses a real
//! quorum.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Output, Stdio};

use serde_json::{Value, json};

use crate::harness::{TestBroker, corelog};

fn recover(folders: &[&Path], options: &[&str], answer: &str) -> Output {
    let mut command = corelog(&[&["cluster", "recover"], options].concat());
    for folder in folders {
        command.arg("--data-dir").arg(folder);
    }
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    // It may have ended without asking.
    let _ = child.stdin.take().unwrap().write_all(answer.as_bytes());
    child.wait_with_output().unwrap()
}

fn assert_refused(output: &Output, words: &str) {
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.contains(words), "{said}");
}

/// A directory with what the command looks at, as it is now.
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
    let [folder, behind] = ["data", "behind"].map(|name| root.path().join(name));
    let mut broker = TestBroker::start(&folder);
    broker.run(&["topic", "create", "first"]);
    copy_metadata(&folder, &behind);
    broker.run(&["topic", "create", "second"]);
    assert_refused(&recover(&[&folder], &["--yes"], ""), "is in use by process");
    broker.kill();

    let snapshot = || fs::read(folder.join("metadata/snapshot")).unwrap();
    let before = snapshot();
    let shown = recover(&[&behind, &folder], &["--dry-run", "--format", "json"], "");
    let shown: Value = serde_json::from_slice(&shown.stdout).unwrap();
    let of =
        |copy: usize| json!(["topics", "chosen", "voters"].map(|it| &shown["copies"][copy][it]));
    assert_eq!(
        [of(0), of(1)],
        [json!([1, false, [1]]), json!([2, true, [1]])]
    );
    assert_eq!(shown["done"], false);
    for answer in ["", "no\n"] {
        assert_refused(&recover(&[&folder], &[], answer), "nothing was changed");
    }
    assert_refused(
        &recover(&[root.path()], &["--yes"], ""),
        "no `meta.properties`",
    );
    let other = root.path().join("other");
    TestBroker::start(&other).kill();
    assert_refused(
        &recover(&[&folder, &other], &["--yes"], ""),
        "folders of one cluster",
    );
    assert_eq!(snapshot(), before);

    // A directory that was prepared to join by mistake can still be recovered.
    assert!(
        recover(&[&folder], &["--join", "--yes"], "")
            .status
            .success()
    );
    let done = recover(&[&behind, &folder], &[], "yes\n");
    let said = String::from_utf8(done.stdout).unwrap();
    assert!(
        said.contains("Lost: ") && said.contains("Done. Start broker 1"),
        "{said}"
    );
    let broker = TestBroker::start(&folder);
    broker.run(&["topic", "describe", "first", "second"]);
    broker.run(&["topic", "create", "third"]);
}
