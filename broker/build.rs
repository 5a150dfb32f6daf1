//! Adds the commit to `--version`, as in `0.1.0 (b8d87f6a1c2d 2026-12-21)`, or `b8d87f6a1c2d-dirty`
//! if the sources have uncommitted changes.
//!
//! The load test and the command line symlink to this file. Without git, or in a source archive,
//! only the version is shown. Debug builds omit the commit, so that a commit does not force a
//! rebuild.

use std::path::Path;
use std::process::Command;

/// Where `cargo package` records the commit.
const PACKED: &str = ".cargo_vcs_info.json";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let version = variable("CARGO_PKG_VERSION");
    let origin = match variable("PROFILE").as_str() {
        "release" => packed().or_else(checked_out),
        _ => Some("debug build".to_owned()),
    };
    let version = match origin {
        Some(origin) => format!("{version} ({origin})"),
        None => version,
    };
    // Avoid the CORELOG_ prefix: processes started by tests inherit the variable, and a broker
    // would parse it as a setting.
    println!("cargo::rustc-env=BUILT_VERSION={version}");
}

fn variable(name: &str) -> String {
    std::env::var(name).unwrap_or_default()
}

fn packed() -> Option<String> {
    let told = std::fs::read_to_string(PACKED).ok()?;
    let (_, behind) = told.split_once("\"sha1\"")?;
    Some(behind.split('"').nth(1)?.chars().take(12).collect())
}

/// The workspace crates that a package may depend on.
const CRATES: [&str; 3] = ["protocol", "client", "broker"];

/// Returns the checked-out commit and its date. Tells cargo to rerun this script when HEAD or a
/// source changes.
fn checked_out() -> Option<String> {
    // Ignore an unrelated repository that the sources were unpacked into.
    git(&["ls-files", "--error-unmatch", "Cargo.toml"])?;
    for path in ["logs/HEAD", "HEAD"] {
        let path = git(&["rev-parse", "--git-path", path])?;
        // Cargo treats a missing file as changed.
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    let sources = sources();
    for source in &sources {
        println!("cargo::rerun-if-changed={source}");
    }
    let mut status = vec!["status", "--porcelain", "--"];
    status.extend(sources.iter().map(String::as_str));
    let dirty = if git(&status)?.is_empty() {
        ""
    } else {
        "-dirty"
    };
    let format = format!("--format=%h{dirty} %cd");
    git(&["log", "-1", "--abbrev=12", "--date=short", &format])
}

/// The package's inputs. Watching only these causes no additional rebuilds.
fn sources() -> Vec<String> {
    let manifest = std::fs::read_to_string("Cargo.toml").unwrap_or_default();
    let used = manifest
        .split("[dev-dependencies]")
        .next()
        .unwrap_or_default();
    let used = CRATES
        .iter()
        .filter(|name| used.contains(&format!("corelog-{name}.workspace")));
    let used = used.map(|name| format!("../{name}/src"));
    let page = Path::new("console").exists().then(|| "console".to_owned());
    used.chain(broker_crates())
        .chain(page)
        .chain(["src".to_owned(), "Cargo.toml".to_owned()])
        .collect()
}

/// The folders of the broker's inner crates that all three programs link. The others are for tests.
fn broker_crates() -> impl Iterator<Item = String> {
    let directories = std::fs::read_dir("../broker/crates").into_iter().flatten();
    directories
        .flatten()
        .filter(|dir| dir.file_name() != "harness" && dir.file_name() != "simulation")
        .map(|dir| dir.path().display().to_string())
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let said = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| said.trim().to_owned())
}
