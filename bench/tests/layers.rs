//! Data flows one way through the tool: a module imports only those listed for it here.

use std::fs;
use std::path::Path;

const MAY_IMPORT: [(&str, &[&str]); 7] = [
    ("servers", &[]),
    ("args", &["servers"]),
    ("plan", &["args", "servers"]),
    ("results", &["plan"]),
    ("run", &["args", "plan", "results", "servers"]),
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
    for import in fs::read_to_string(path).unwrap().split("crate::").skip(1) {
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
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    for entry in src.read_dir().unwrap() {
        let path = entry.unwrap().path();
        let module = path.file_stem().unwrap().to_str().unwrap();
        if module != "main" {
            let (_, allowed) = MAY_IMPORT.iter().find(|(name, _)| *name == module).unwrap();
            check(&path, module, allowed);
        }
    }
}
