//! Backups of data directories, as an operator makes them.

use std::path::Path;
use std::process::Command;

/// Makes `to` a copy of `from`, whatever it was before.
pub fn copy_folder(from: &Path, to: &Path) {
    if to.exists() {
        std::fs::remove_dir_all(to).unwrap();
    }
    let copied = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(copied.unwrap().success());
}
