//! The log's modules are layers: no file uses one above its own.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// From the highest to the lowest, as `lib.rs` shows them. Unlisted modules are the lowest.
const LAYERS: [&str; 19] = [
    "released",
    "formats",
    "parts",
    "inspect",
    "replica_quarantine",
    "quarantine",
    "shard_log",
    "opening",
    "recovery",
    "scrub",
    "checkpoint",
    "directories",
    "journal",
    "compaction",
    "truncation",
    "reading",
    "partition",
    "producers",
    "segments",
];

/// `shard_log` and `opening` are one layer: both implement `ShardLog`.
fn height(layer: &str) -> usize {
    let layer = if layer == "opening" {
        "shard_log"
    } else {
        layer
    };
    let place = LAYERS.iter().position(|it| *it == layer);
    place.map_or(0, |place| LAYERS.len() - place)
}

fn files(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files(&path, found);
        } else {
            found.push(path);
        }
    }
}

/// Adds the paths that `text` begins with: several where it has lists, such as
/// `log::{checkpoint::{self, format}, Offset}`.
fn read_paths(mut text: &str, mut path: Vec<String>, found: &mut Vec<Vec<String>>) {
    loop {
        text = text.trim_start();
        if let Some(list) = text.strip_prefix('{') {
            let (mut depth, mut from) = (0, 0);
            for (at, character) in list.char_indices() {
                if depth == 0 && matches!(character, ',' | '}') {
                    read_paths(&list[from..at], path.clone(), found);
                    from = at + 1;
                }
                match character {
                    '{' => depth += 1,
                    '}' if depth == 0 => return,
                    '}' => depth -= 1,
                    _ => {}
                }
            }
            return;
        }
        let is_in_name = |it: char| it.is_alphanumeric() || it == '_';
        let end = text.find(|it| !is_in_name(it)).unwrap_or(text.len());
        if end > 0 {
            path.push(text[..end].to_owned());
        }
        match text[end..].strip_prefix("::") {
            Some(rest) => text = rest,
            None => break,
        }
    }
    found.push(path);
}

/// The paths that a file uses, relative to the crate root. `module` is the file's module path.
fn used_paths(text: &str, module: &[String]) -> Vec<Vec<String>> {
    let is_code = |line: &&str| !line.trim_start().starts_with("//");
    let text: String = text.lines().filter(is_code).collect::<Vec<_>>().join("\n");
    let mut found = Vec::new();
    for start in ["crate::", "super::"] {
        for (at, _) in text.match_indices(start) {
            let before = text[..at].chars().next_back();
            // Inside a longer path, which is read from its beginning.
            if !before.is_some_and(|it| it == ':' || it == '_' || it.is_alphanumeric()) {
                read_paths(&text[at..], Vec::new(), &mut found);
            }
        }
    }
    let from_root = |path: Vec<String>| {
        let ups = path.iter().take_while(|name| *name == "super").count();
        let base = match ups {
            0 => &[],
            _ => &module[..module.len().saturating_sub(ups)],
        };
        let names = path.into_iter().skip(ups.max(1));
        base.iter().cloned().chain(names).collect()
    };
    found.into_iter().map(from_root).collect()
}

/// The module that a file below `src` is.
fn module_of(inside: &Path) -> Vec<String> {
    let names = inside.with_extension("");
    let names = names
        .iter()
        .map(|name| name.to_str().unwrap())
        .filter(|name| *name != "mod");
    names.map(str::to_owned).collect()
}

/// Maps each re-export of `lib.rs` to its layer.
fn exported(top: &str) -> BTreeMap<String, String> {
    let mut found = Vec::new();
    for (at, _) in top.match_indices("\npub") {
        if let Some((_, path)) = top[at..].lines().nth(1).unwrap().split_once("use ") {
            let from = top[at..].find(path).unwrap();
            read_paths(&top[at + from..], Vec::new(), &mut found);
        }
    }
    let name = |path: Vec<String>| (path[path.len() - 1].clone(), path[0].clone());
    found.into_iter().map(name).collect()
}

/// The layering violations in `text`, the file at `inside` below `src`.
fn forbidden(inside: &Path, text: &str, exported: &BTreeMap<String, String>) -> Vec<String> {
    let module = module_of(inside);
    let mut found = Vec::new();
    for path in used_paths(text, &module) {
        let is_allowed = path.first().is_none_or(|name| {
            let layer = exported.get(name).unwrap_or(name);
            height(layer) <= height(&module[0])
        });
        if !is_allowed {
            found.push(format!("{}: {}", inside.display(), path.join("::")));
        }
    }
    found
}

#[test]
fn no_file_uses_a_layer_above_its_own() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let exported = exported(&std::fs::read_to_string(root.join("lib.rs")).unwrap());
    // The re-exports were parsed.
    assert_eq!(exported["recover"], "recovery");
    assert_eq!(exported["LogError"], "error");
    let mut all = Vec::new();
    files(&root, &mut all);
    let mut found = Vec::new();
    for path in all {
        let inside = path.strip_prefix(&root).unwrap();
        let is_test = inside
            .iter()
            .any(|name| name == "testing" || name == "tests" || name == "tests.rs");
        if is_test || inside == Path::new("lib.rs") {
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap();
        let text = text.split("#[cfg(test)]\nmod tests").next().unwrap();
        found.extend(forbidden(inside, text, &exported));
    }
    assert_eq!(found, [""; 0]);
}

#[test]
fn every_way_to_use_a_layer_above_is_seen() {
    let exported = BTreeMap::from([("recover".to_owned(), "recovery".to_owned())]);
    for text in [
        "use crate::{partition::{Tail, Chunk}, recovery::replay};",
        "use crate::{{checkpoint::{self}, Offset}, paths::ShardFile};",
        "use super::super::recovery::replay;",
        "fn f() { super::super::compaction::plan(); }",
        "use crate::recover;",
    ] {
        let inside = Path::new("partition/append.rs");
        assert_eq!(forbidden(inside, text, &exported).len(), 1, "{text}");
    }
    let allowed = "use super::state::Mark;\nuse crate::{segments::Segment, LogError};\n\
                   // crate::recovery\nuse corelog_runtime::{BLOCK, now};";
    let inside = Path::new("partition/append.rs");
    assert_eq!(forbidden(inside, allowed, &exported), [""; 0]);
}
