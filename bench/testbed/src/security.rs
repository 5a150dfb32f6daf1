//! `--secure` and `--client-config`: the TLS and SASL settings of a run's clients
//! and of the brokers that it starts. They hold for the whole process and its children.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, OnceLock};

use anyhow::{Context, Result, ensure};
use corelog_client::ClientConfig;
use corelog_protocol::tls;
use rand::distr::{Alphanumeric, SampleString};
use tokio_rustls::rustls::{self, sign::SingleCertAndKey};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// Passes `--secure` to child processes.
const VARIABLE: &str = "CORELOG_BENCH_SECURE";

// The files of `corelog cert create`.
const AUTHORITY: &str = "ca.pem";
const KEYSTORE: &str = "broker.pem";
const USERS: &str = "users.toml";
const CLIENT: &str = "client.properties";

static SECURITY: OnceLock<Security> = OnceLock::new();

enum Security {
    OwnBrokers {
        dir: PathBuf,
        client: ClientConfig,
    },
    ExternalBrokers {
        servers: Vec<String>,
        client: ClientConfig,
    },
}

/// Both sides of a proxy between brokers.
#[derive(Clone)]
pub struct ProxyTls {
    pub acceptor: TlsAcceptor,
    pub connector: TlsConnector,
}

/// Clients of these `bootstrap.servers` get the settings of a properties file.
pub fn init_external_brokers(servers: Vec<String>, properties: &Path) -> Result<()> {
    let client = ClientConfig::connections_from_file(properties)?;
    SECURITY.get_or_init(|| Security::ExternalBrokers { servers, client });
    Ok(())
}

/// In a process that [`pass_on`] has prepared.
pub fn init_child() -> Result<()> {
    std::env::var_os(VARIABLE).map_or(Ok(()), |dir| init_own_brokers(Path::new(&dir)))
}

pub fn pass_on(mut child: Command) -> Command {
    match directory() {
        Some(dir) => child.env(VARIABLE, dir),
        None => child.env_remove(VARIABLE),
    };
    child
}

/// Secures the brokers that the run starts, and their clients.
pub fn init_own_brokers(dir: &Path) -> Result<()> {
    for name in [AUTHORITY, KEYSTORE, USERS, CLIENT] {
        ensure!(
            dir.join(name).is_file(),
            "--secure: {} has no {name}; make a new directory with `corelog cert create DIR`",
            dir.display()
        );
    }
    let (client, dir) = (ClientConfig::from_file(dir.join(CLIENT))?, dir.to_owned());
    SECURITY.get_or_init(|| Security::OwnBrokers { dir, client });
    Ok(())
}

fn directory() -> Option<&'static Path> {
    match SECURITY.get()? {
        Security::OwnBrokers { dir, .. } => Some(dir),
        Security::ExternalBrokers { .. } => None,
    }
}

/// The base of every native client's configuration.
pub fn client_config(bootstrap: &str) -> ClientConfig {
    let config = match SECURITY.get() {
        Some(Security::OwnBrokers { client, .. }) => client.clone(),
        Some(Security::ExternalBrokers { servers, client })
            if servers.iter().any(|it| it == bootstrap) =>
        {
            client.clone()
        }
        _ => ClientConfig::new(),
    };
    config.set("bootstrap.servers", bootstrap)
}

/// TOML for the brokers of one cluster. Empty without `--secure`.
pub fn broker_settings() -> String {
    let Some(dir) = directory() else {
        return String::new();
    };
    let path = |name| dir.join(name).display().to_string();
    let settings = [
        ("security.protocols", "SASL_SSL".to_owned()),
        ("ssl.keystore.location", path(KEYSTORE)),
        ("ssl.truststore.location", path(AUTHORITY)),
        ("users.initial.file", path(USERS)),
        (
            "cluster.secret",
            Alphanumeric.sample_string(&mut rand::rng(), 32),
        ),
    ];
    settings
        .map(|(name, value)| format!("{name} = {}\n", toml::Value::from(value)))
        .concat()
}

/// With `--secure`, a proxy terminates TLS with the brokers' own certificate.
pub fn proxy_tls() -> Result<Option<ProxyTls>> {
    let load = |dir: &Path| {
        ProxyTls::load(dir)
            .with_context(|| format!("cannot use the certificates in {}", dir.display()))
    };
    directory().map(load).transpose()
}

impl ProxyTls {
    fn load(dir: &Path) -> Result<Self> {
        let keystore = std::fs::read(dir.join(KEYSTORE))?;
        let key = tls::certified_key(tls::certificates(&keystore)?, tls::private_key(&keystore)?)?;
        let server = rustls::ServerConfig::builder_with_provider(tls::provider())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
        let client = rustls::ClientConfig::builder_with_provider(tls::provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(tls::authorities(&std::fs::read(dir.join(AUTHORITY))?)?)
            .with_no_client_auth();
        Ok(Self {
            acceptor: Arc::new(server).into(),
            connector: Arc::new(client).into(),
        })
    }
}
