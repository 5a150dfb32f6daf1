//! Finds or builds `corelog-broker`.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

/// The broker that `CORELOG_TEST_BROKER` names, such as a release build, or else the one in the
/// running test's target directory.
pub fn broker_binary() -> &'static Path {
    static BINARY: LazyLock<PathBuf> = LazyLock::new(|| {
        if let Some(path) = env::var_os("CORELOG_TEST_BROKER") {
            return path.into();
        }
        let test = env::current_exe().unwrap();
        // A test is in PROFILE/build/PACKAGE/HASH/out.
        let profile_dir = test.ancestors().nth(5).unwrap();
        // Cargo builds a program only for the tests and benches of its own package.
        if env::var_os("CARGO_PKG_NAME").is_some_and(|it| it != "corelog-broker") {
            build(profile_dir.parent().unwrap());
        }
        profile_dir.join("corelog-broker")
    });
    &BINARY
}

fn build(target_dir: &Path) {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--quiet", "--locked", "--bin", "corelog-broker"]);
    // These give the dependencies the features that `cargo test --workspace` gave them, so that none
    // is compiled again. Naming a test would too, but would replace its package's running programs.
    cargo.args(["--workspace", "--example", "produce"]);
    if let Some(features) = env::var_os("CORELOG_TEST_FEATURES") {
        cargo.arg("--features").arg(features);
    }
    cargo.args((!cfg!(debug_assertions)).then_some("--release"));
    cargo.arg("--target-dir").arg(target_dir);
    assert!(cargo.status().unwrap().success(), "the broker is built");
}
