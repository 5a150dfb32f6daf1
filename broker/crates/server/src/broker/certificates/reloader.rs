//! Decides when the contents of one set of key files replace those in use.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use corelog_config::TlsSettings;
use corelog_runtime::tls::TlsContext;

use super::files::{KeyFiles, Loaded};
use super::renewal::RenewalChecks;
use super::warnings::warn_about;

pub(super) struct Reloader {
    pub(super) checks: RenewalChecks,
    pub(super) state: Arc<State>,
    in_use: KeyFiles,
    /// Whether the chain in use verified against the truststore when it was loaded.
    was_trusted: bool,
    last_read: Result<KeyFiles, String>,
    /// Of `last_read`, so that rejected contents are decrypted only once.
    parsed: Option<Result<Arc<Loaded>, String>>,
}

/// What other threads see.
pub(super) struct State {
    pub(super) settings: TlsSettings,
    pub(super) context: TlsContext,
    status: Mutex<Status>,
}

pub(super) struct Status {
    pub(super) loaded: Arc<Loaded>,
    /// Why the files' present contents are not in use.
    pub(super) rejection: Option<String>,
}

impl State {
    pub(super) fn status(&self) -> MutexGuard<'_, Status> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reloader {
    pub(super) fn new(settings: TlsSettings, checks: RenewalChecks) -> Result<Self, String> {
        let files = KeyFiles::read(&settings)?;
        let loaded = files.parse(&settings)?;
        warn_about(&loaded, &checks.hosts);
        Ok(Self {
            checks,
            was_trusted: loaded.is_trusted(),
            state: Arc::new(State {
                context: TlsContext::new(loaded.credentials(&settings)?),
                settings,
                status: Mutex::new(Status {
                    loaded,
                    rejection: None,
                }),
            }),
            last_read: Ok(files.clone()),
            in_use: files,
            parsed: None,
        })
    }

    /// Acts only on contents that it has read twice: a file that is being written may end after any
    /// certificate, and look complete.
    pub(super) fn poll(&mut self) {
        if !self.read() {
            let adopted = self.adopt(false);
            self.report(&adopted);
        }
    }

    /// Acts at once: whoever asks has finished writing.
    pub(super) fn reload(&mut self, validate_only: bool) -> Result<(), String> {
        self.read();
        let adopted = self.adopt(validate_only);
        if !validate_only {
            self.report(&adopted);
        }
        adopted
    }

    /// Returns whether the contents differ from those read before.
    fn read(&mut self) -> bool {
        let read = KeyFiles::read(&self.state.settings);
        let has_changed = read != self.last_read;
        if has_changed {
            (self.last_read, self.parsed) = (read, None);
        }
        has_changed
    }

    fn adopt(&mut self, validate_only: bool) -> Result<(), String> {
        let (files, settings) = (self.last_read.as_ref()?, &self.state.settings);
        if *files == self.in_use {
            return Ok(());
        }
        let loaded = self
            .parsed
            .get_or_insert_with(|| files.parse(settings))
            .clone()?;
        let old = Arc::clone(&self.state.status().loaded);
        self.checks.check(&old, &loaded, self.was_trusted)?;
        let credentials = loaded.credentials(settings)?;
        if validate_only {
            return Ok(());
        }
        self.state.context.renew(credentials);
        tracing::info!(setting = %loaded.keystore.setting, "reloaded the certificates");
        warn_about(&loaded, &self.checks.hosts);
        (self.in_use, self.was_trusted) = (files.clone(), loaded.is_trusted());
        self.state.status().loaded = loaded;
        Ok(())
    }

    fn report(&self, adopted: &Result<(), String>) {
        let rejection = adopted
            .as_ref()
            .err()
            .map(|it| format!("the previous certificates stay in use: {it}"));
        let mut status = self.state.status();
        if let Some(new) = rejection.as_ref().filter(|_| rejection != status.rejection) {
            tracing::error!("{new}");
        }
        status.rejection = rejection;
    }
}
