//! `corelog cert`: a development certificate authority, and configuration files that use it.

mod authority;
mod directory;
mod settings;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Subcommand;
use corelog_protocol::tls::{self, Certificate};
use serde_json::json;

use crate::args::Format;
use crate::output;
use authority::{Authority, Subject};
pub(crate) use directory::{Directory, write_file};
pub(crate) use settings::{CLIENT_FILE, JAVA_FILE, broker_settings};

pub(crate) const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
const BROKER_CERTIFICATE: &str = "broker.pem";
const BROKER_FILE: &str = "broker.toml";

#[derive(Debug, Subcommand)]
pub(crate) enum CertCommand {
    /// Create a certificate authority, certificates, and settings for brokers and clients.
    ///
    /// broker.toml enables TLS and SCRAM. client.properties (corelog, librdkafka) and
    /// java.properties log in as `admin`, the initial user of users.toml, with a random password.
    ///
    /// Certificates have P-256 keys and last a year. Run it again to renew or add those that --host
    /// and --client name; the authority, the settings and the names in broker.pem are kept. To
    /// drop a name, delete broker.pem first, and restart the brokers afterwards.
    Create {
        /// The directory, created if missing.
        dir: PathBuf,
        /// A name or address of a broker. All brokers share one certificate. May be repeated
        /// [default: localhost, 127.0.0.1, ::1].
        #[arg(long = "host", value_name = "NAME", value_delimiter = ',', value_parser = host)]
        hosts: Vec<String>,
        /// Also create a client certificate for the principal User:CN=NAME. May be repeated.
        #[arg(long = "client", value_name = "NAME", value_parser = client)]
        clients: Vec<String>,
    },
}

fn host(text: &str) -> Result<String, &'static str> {
    let host = text.trim_matches(['[', ']']);
    let is_valid = match host.parse::<std::net::IpAddr>() {
        Ok(address) => !address.is_unspecified(),
        Err(_) => is_plain_name(host.strip_prefix("*.").unwrap_or(host)),
    };
    match is_valid {
        true => Ok(host.to_owned()),
        false => {
            Err("the host must be a DNS name or IP address that clients connect to, without a port")
        }
    }
}

fn client(text: &str) -> Result<String, &'static str> {
    // RFC 5280 limits a common name.
    match is_plain_name(text) && text.len() <= 64 {
        true => Ok(text.to_owned()),
        false => {
            Err("the name must be at most 64 letters, digits, `-` and `_`, with dots between them")
        }
    }
}

fn is_plain_name(text: &str) -> bool {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || it == '-' || it == '_';
    text.split('.')
        .all(|label| !label.is_empty() && label.chars().all(is_plain))
}

pub(crate) fn run(command: &CertCommand, format: Format) -> anyhow::Result<ExitCode> {
    let CertCommand::Create {
        dir,
        hosts,
        clients,
    } = command;
    let mut dir = Directory::new(dir)?;
    create(&mut dir, hosts, clients)?;
    let protocols = match clients.is_empty() {
        true => "SASL_SSL",
        false => "SSL,SASL_SSL",
    };
    let keeps_settings = dir.has(BROKER_FILE);
    dir.write_if_missing(BROKER_FILE, &broker_settings(&dir, protocols))?;
    let names = broker_names(&dir).join(", ");
    let result = json!({ "written": dir.written() });
    output::print(format, &result, |out| {
        for path in dir.written() {
            writeln!(out, "wrote {path}")?;
        }
        if dir.written().is_empty() {
            writeln!(
                out,
                "all files exist; --host and --client renew certificates"
            )?;
        }
        if keeps_settings && !clients.is_empty() {
            writeln!(
                out,
                "client certificates need SSL among the broker's security.protocols"
            )?;
        }
        if keeps_settings && !hosts.is_empty() {
            writeln!(out, "{BROKER_CERTIFICATE} now names {names}")?;
        }
        for name in clients {
            let file = dir.file(&format!("client-{name}.properties"));
            writeln!(out, "for User:CN={name}:  --client-config {file}")?;
        }
        writeln!(out, "for the broker:  --config {}", dir.file(BROKER_FILE))?;
        writeln!(
            out,
            "for User:admin:  --client-config {}",
            dir.file(CLIENT_FILE)
        )
    })?;
    Ok(ExitCode::SUCCESS)
}

/// Writes everything but the broker's settings. Without `hosts`, an existing broker certificate is
/// kept.
pub(crate) fn create(
    dir: &mut Directory,
    hosts: &[String],
    clients: &[String],
) -> anyhow::Result<()> {
    let authority = Authority::open_or_create(dir)?;
    if !hosts.is_empty() || !dir.has(BROKER_CERTIFICATE) {
        let mut names = broker_names(dir);
        for host in hosts {
            if !names.contains(host) {
                names.push(host.clone());
            }
        }
        if names.is_empty() {
            names.extend(LOOPBACK.map(str::to_owned));
        }
        dir.write(
            BROKER_CERTIFICATE,
            &authority.issue(Subject::Broker(&names))?,
        )?;
    }
    for name in clients {
        let certificate = format!("client-{name}.pem");
        dir.write(&certificate, &authority.issue(Subject::Client(name))?)?;
        let settings = settings::with_certificate(dir, &certificate);
        dir.write_if_missing(&format!("client-{name}.properties"), &settings)?;
    }
    settings::write_administrator(dir)
}

/// Empty if the brokers' certificate is missing or damaged.
fn broker_names(dir: &Directory) -> Vec<String> {
    let text = dir.read(BROKER_CERTIFICATE).unwrap_or_default();
    let chain = tls::certificates(text.as_bytes()).unwrap_or_default();
    let own = chain.first().and_then(|it| Certificate::parse(it).ok());
    own.map(|it| it.alternative_names()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn created() -> (tempfile::TempDir, Directory) {
        let temporary = tempfile::tempdir().unwrap();
        let mut dir = Directory::new(temporary.path()).unwrap();
        create(&mut dir, &[], &[]).unwrap();
        (temporary, dir)
    }

    #[test]
    fn only_the_authoritys_certificate_is_public() {
        let (_temporary, dir) = created();
        for path in dir.written().iter().filter(|it| !it.ends_with("/ca.pem")) {
            let mode = fs::metadata(path).unwrap().permissions().mode();
            assert_eq!(mode & 0o077, 0, "{path}");
        }
    }

    #[test]
    fn a_second_run_writes_only_what_it_names() {
        let (temporary, _) = created();
        fs::remove_file(temporary.path().join("users.toml")).unwrap();
        let mut dir = Directory::new(temporary.path()).unwrap();
        create(&mut dir, &[], &["ann".to_owned()]).unwrap();
        create(&mut dir, &["a.example".to_owned()], &[]).unwrap();
        let expected = ["client-ann.pem", "client-ann.properties", "broker.pem"];
        assert_eq!(dir.written(), expected.map(|name| dir.file(name)));
    }

    #[test]
    fn hosts_are_added_unless_the_certificate_was_deleted() {
        let (_temporary, mut dir) = created();
        let hosts = ["::1", "*.a.example"].map(str::to_owned);
        create(&mut dir, &hosts, &[]).unwrap();
        assert_eq!(
            broker_names(&dir),
            ["localhost", "127.0.0.1", "::1", "*.a.example"]
        );
        fs::remove_file(dir.file(BROKER_CERTIFICATE)).unwrap();
        create(&mut dir, &hosts, &[]).unwrap();
        assert_eq!(broker_names(&dir), hosts);
    }

    #[test]
    fn an_authority_without_its_key_is_neither_used_nor_replaced() {
        let ((_first, mut dir), (_second, other)) = (created(), created());
        fs::copy(other.file("ca.key"), dir.file("ca.key")).unwrap();
        assert!(create(&mut dir, &[], &[]).is_err());
        fs::remove_file(dir.file("ca.key")).unwrap();
        assert!(create(&mut dir, &[], &[]).is_err());
    }

    #[test]
    fn names_that_no_certificate_or_file_can_have_are_rejected() {
        for text in ["", "a:9190", "0.0.0.0", "a b", "a..b"] {
            assert!(host(text).is_err(), "{text}");
        }
        assert_eq!(host("[::1]").unwrap(), "::1");
        assert!(client("../ann").is_err());
    }
}
