//! Data flows one way through the tool: a module imports only those listed for it here.

use std::fs;
use std::path::Path;

/// The crate with the timed loops.
const LOAD: &str = "corelog_bench_load";

const MAY_IMPORT: [(&str, &[&str]); 6] = [
    ("args", &[LOAD]),
    ("plan", &["args", LOAD]),
    ("results", &["plan", LOAD]),
    ("run", &["args", "plan", "results", LOAD]),
    ("render", &["plan", "results"]),
    ("output", &["args", "render", "results", "run"]),
];

fn check(path: &Path, module: &str, allowed: &[&str]) {
    if path.is_dir() {
        for entry in path.read_dir().unwrap() {
            check(&entry.unwrap().path(), module, allowed);
        }
        return;
    }
    let source = fs::read_to_string(path).unwrap();
    assert!(
        allowed.contains(&LOAD) || !source.contains(LOAD),
        "{} imports `{LOAD}`",
        path.display()
    );
    for import in source.split("crate::").skip(1) {
        let imported = import
            .split(|it: char| !it.is_alphanumeric() && it != '_')
            .next()
            .unwrap();
        assert!(
            imported == module || allowed.contains(&imported),
            "{} imports `{imported}`",
            path.display()
        );
    }
}

#[test]
fn no_module_imports_a_later_one() {
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("cli/src");
    for entry in src.read_dir().unwrap() {
        let path = entry.unwrap().path();
        let module = path.file_stem().unwrap().to_str().unwrap();
        if module != "lib" {
            let (_, allowed) = MAY_IMPORT.iter().find(|(name, _)| *name == module).unwrap();
            check(&path, module, allowed);
        }
    }
}
