//! A directory of files that hold secrets.

use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, Result};

use crate::args::UsageError;

pub(crate) struct Directory {
    /// Absolute, and needs no escapes in TOML or in a properties file.
    path: String,
    written: Vec<String>,
}

impl Directory {
    /// Creates nothing until the first write.
    pub(crate) fn new(path: &Path) -> Result<Self> {
        let absolute = std::path::absolute(path).context("cannot tell the current directory")?;
        let needs_escape = |it: char| it.is_control() || it == '"' || it == '\\';
        let path = absolute.to_str().filter(|it| !it.contains(needs_escape));
        let path = path.ok_or_else(|| {
            UsageError(format!(
                "{absolute:?} cannot stand in a configuration file: choose a UTF-8 path without \
                 double quotes, backslashes and control characters"
            ))
        })?;
        Ok(Self {
            path: path.trim_end_matches('/').to_owned(),
            written: Vec::new(),
        })
    }

    pub(crate) fn file(&self, name: &str) -> String {
        format!("{}/{name}", self.path)
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        Path::new(&self.file(name)).exists()
    }

    pub(super) fn written(&self) -> &[String] {
        &self.written
    }

    pub(super) fn read(&self, name: &str) -> Result<String> {
        let path = self.file(name);
        fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))
    }

    pub(super) fn write(&mut self, name: &str, text: &str) -> Result<()> {
        self.write_with_mode(name, text, 0o600)
    }

    pub(super) fn write_public(&mut self, name: &str, text: &str) -> Result<()> {
        self.write_with_mode(name, text, 0o644)
    }

    pub(super) fn write_if_missing(&mut self, name: &str, text: &str) -> Result<()> {
        match self.has(name) {
            true => Ok(()),
            false => self.write(name, text),
        }
    }

    fn write_with_mode(&mut self, name: &str, text: &str, mode: u32) -> Result<()> {
        let path = self.file(name);
        write_file(Path::new(&path), text, mode).with_context(|| format!("cannot write {path}"))?;
        self.written.push(path);
        Ok(())
    }
}

/// Replaces a file atomically, since a running broker may read it. The umask applies to `mode`.
pub(crate) fn write_file(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let dir = path.parent().ok_or(io::ErrorKind::InvalidFilename)?;
    fs::create_dir_all(dir)?;
    let mut file = tempfile::Builder::new()
        .permissions(Permissions::from_mode(mode))
        .tempfile_in(dir)?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    Ok(())
}
