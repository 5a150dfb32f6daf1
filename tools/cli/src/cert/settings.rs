//! The configuration files that accompany the certificates.

use rand::distr::{Alphanumeric, SampleString};

use super::{BROKER_CERTIFICATE, Directory, authority};

pub(crate) const CLIENT_FILE: &str = "client.properties";
pub(crate) const JAVA_FILE: &str = "java.properties";
const USERS_FILE: &str = "users.toml";

/// Lines of a broker's TOML file, with a new cluster secret.
pub(crate) fn broker_settings(dir: &Directory, protocols: &str) -> String {
    format!(
        "security.protocols = \"{protocols}\"\n\
         ssl.keystore.location = \"{}\"\n\
         ssl.truststore.location = \"{}\"\n\
         # Applies to the protocol SSL, not to clients that log in by SASL.\n\
         ssl.client.auth = \"required\"\n\
         users.initial.file = \"{}\"\n\
         cluster.secret = \"{}\"\n",
        dir.file(BROKER_CERTIFICATE),
        dir.file(authority::CERTIFICATE),
        dir.file(USERS_FILE),
        random_secret()
    )
}

pub(super) fn with_certificate(dir: &Directory, name: &str) -> String {
    let (authority, certificate) = (dir.file(authority::CERTIFICATE), dir.file(name));
    format!(
        "security.protocol=SSL\n\
         ssl.ca.location={authority}\n\
         ssl.certificate.location={certificate}\n\
         ssl.key.location={certificate}\n"
    )
}

/// Writes the files that share the administrator's password, unless one of them exists.
pub(super) fn write_administrator(dir: &mut Directory) -> anyhow::Result<()> {
    if [USERS_FILE, CLIENT_FILE, JAVA_FILE]
        .iter()
        .any(|name| dir.has(name))
    {
        return Ok(());
    }
    let (authority, password) = (dir.file(authority::CERTIFICATE), random_secret());
    let users = format!("[admin]\npassword = \"{password}\"\nadministrator = true\n");
    let client = format!(
        "security.protocol=SASL_SSL\n\
         ssl.ca.location={authority}\n\
         sasl.mechanism=SCRAM-SHA-512\n\
         sasl.username=admin\n\
         sasl.password={password}\n"
    );
    let java = format!(
        "security.protocol=SASL_SSL\n\
         ssl.truststore.type=PEM\n\
         ssl.truststore.location={}\n\
         sasl.mechanism=SCRAM-SHA-512\n\
         sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
         username=\"admin\" password=\"{password}\";\n",
        java_escaped(&authority)
    );
    dir.write(USERS_FILE, &users)?;
    dir.write(CLIENT_FILE, &client)?;
    dir.write(JAVA_FILE, &java)
}

/// Java reads properties as Latin-1.
fn java_escaped(text: &str) -> String {
    let escaped = |unit| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii() => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    text.encode_utf16().map(escaped).collect()
}

fn random_secret() -> String {
    Alphanumeric.sample_string(&mut rand::rng(), 32)
}
