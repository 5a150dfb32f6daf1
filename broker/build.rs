//! Adds the commit to `--version`, as in `0.1.6 (b8d87f6a1c2d 2026-12-21)`, or `b8d87f6a1c2d-dirty`
//! if the sources have uncommitted changes.
//!
//! The load test and the command line symlink to this file. Without git, or in a source archive,
//! only the version is shown, unless `BUILT_REVISION` names the commit. Debug builds omit the
//! commit, so that a commit does not force a rebuild.

use std::path::Path;
use std::process::Command;

/// Where `cargo package` records the commit.
const PACKED: &str = ".cargo_vcs_info.json";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let version = variable("CARGO_PKG_VERSION");
    let origin = match variable("PROFILE").as_str() {
        "release" => given().or_else(packed).or_else(checked_out),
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

fn given() -> Option<String> {
    println!("cargo::rerun-if-env-changed=BUILT_REVISION");
    Some(variable("BUILT_REVISION")).filter(|it| !it.is_empty())
}

fn packed() -> Option<String> {
    let told = std::fs::read_to_string(PACKED).ok()?;
    let (_, behind) = told.split_once("\"sha1\"")?;
    Some(behind.split('"').nth(1)?.chars().take(12).collect())
}

/// What a crate is compiled from. Those after its manifest hold files that a program embeds.
const INPUTS: [&str; 4] = ["src", "Cargo.toml", "console", "workloads"];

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

/// The inputs of this package, and of all the workspace's crates that it links. Watching only these
/// causes no additional rebuilds.
fn sources() -> Vec<String> {
    // The patch is linked through openraft.
    let mut crates = vec![
        ".".to_owned(),
        "../broker/patches/base2histogram".to_owned(),
    ];
    let mut visited = 0;
    while let Some(dir) = crates.get(visited) {
        for dependency in dependencies(dir) {
            if !crates.contains(&dependency) {
                crates.push(dependency);
            }
        }
        visited += 1;
    }
    let inputs = crates
        .iter()
        .flat_map(|dir| INPUTS.map(|name| format!("{dir}/{name}")));
    inputs.filter(|path| Path::new(path).exists()).collect()
}

/// The directories of the workspace's crates that the one in `dir` depends on directly.
fn dependencies(dir: &str) -> Vec<String> {
    let declared = table("..", "[workspace.dependencies]");
    let dir_of = |line: &String| {
        let name = line.split(['.', ' ']).next()?;
        let prefix = format!("{name} = {{ path = \"");
        let path = declared.iter().find_map(|it| it.strip_prefix(&prefix))?;
        Some(format!("../{}", path.split('"').next()?))
    };
    table(dir, "[dependencies]")
        .iter()
        .filter_map(dir_of)
        .collect()
}

/// The lines of one table of the manifest in `dir`.
fn table(dir: &str, header: &str) -> Vec<String> {
    let manifest = std::fs::read_to_string(format!("{dir}/Cargo.toml")).unwrap_or_default();
    let lines = manifest.lines().skip_while(|line| *line != header).skip(1);
    lines
        .take_while(|line| !line.starts_with('['))
        .map(str::to_owned)
        .collect()
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let said = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| said.trim().to_owned())
}
