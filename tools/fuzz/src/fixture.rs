//! The tests' fixtures, from which each target derives its seeds.

use std::{fs, io, path::Path};

pub struct Fixture {
    pub path: String,
    pub bytes: Vec<u8>,
}

impl Fixture {
    pub fn all_below(folder: &Path) -> io::Result<Vec<Self>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            if path.is_dir() {
                found.extend(Self::all_below(&path)?);
            } else {
                let (bytes, path) = (fs::read(&path)?, path.display().to_string());
                found.push(Self { path, bytes });
            }
        }
        found.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(found)
    }
}

/// The contents of the fixtures whose paths have one of the `suffixes`.
pub fn ending_with<'a>(
    fixtures: &'a [Fixture],
    suffixes: &[&str],
) -> impl Iterator<Item = &'a [u8]> {
    let is_wanted = |it: &&Fixture| suffixes.iter().any(|suffix| it.path.ends_with(suffix));
    fixtures.iter().filter(is_wanted).map(|it| &*it.bytes)
}
