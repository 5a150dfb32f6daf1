//! The keys of `meta.properties` that both the controller and the broker's startup read.

pub const META: &str = "meta.properties";
pub const META_BYTES_MAX: u64 = 64 << 10;

/// The format version of the data directory's journals, checkpoints and metadata.
pub const FORMAT_VERSION: u32 = 2;

pub const CLUSTER_ID: &str = "cluster.id";
/// Present if the cluster id was added when the node bootstrapped or joined a cluster.
pub const ADOPTED: &str = "corelog.cluster.id.adopted";

/// The value of a key, if the file has it.
pub fn value<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines().find_map(|line| value_in(line, name))
}

pub fn value_in<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    let (key, value) = line.split_once('=')?;
    (key.trim() == name).then(|| value.trim())
}

pub fn with_adopted(text: &str, cluster_id: &str) -> String {
    let text = text.trim_end();
    format!("{text}\n{CLUSTER_ID}={cluster_id}\n{ADOPTED}=true\n")
}
