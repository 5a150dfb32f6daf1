//! Turns a client's password, token or certificate into a principal.
//!
//! All shards share one [`Verifier`]. Work that would stall a shard runs on other threads, which
//! exist only if their mechanism is enabled: one hashes PLAIN passwords, one fetches the keys that
//! sign tokens. This crate knows nothing of connections, framing or ACLs.

mod error;
mod initial_users;
mod jaas_users;
mod listener_checks;
mod mapping_rules;
mod passwords;
mod subject;
mod tokens;
mod verifier;

pub use error::{LoginError, SettingError};
pub use initial_users::InitialUsers;
pub use verifier::{Account, Exchange, Login, Step, Verifier};

/// The length of the salts that this broker and `corelog user` generate.
const SALT_BYTES: usize = 32;

fn random_bytes() -> [u8; SALT_BYTES] {
    let mut bytes = [0; SALT_BYTES];
    for chunk in bytes.as_chunks_mut().0 {
        *chunk = corelog_runtime::random_u64().to_le_bytes();
    }
    bytes
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Fails for a file above `max_bytes`.
fn read_file(path: &std::path::Path, max_bytes: usize) -> std::io::Result<Vec<u8>> {
    use std::io::Read;

    let mut bytes = Vec::new();
    std::fs::File::open(path)?
        .take(max_bytes as u64 + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() > max_bytes {
        return Err(std::io::Error::other(format!(
            "the file is larger than {max_bytes} bytes"
        )));
    }
    Ok(bytes)
}
