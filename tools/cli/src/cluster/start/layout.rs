//! Files, ports and cores of the brokers in a local cluster.
//!
//! The cluster directory holds the shared `cluster.toml`, plus a data directory and a log file per
//! broker. `cluster.nodes` in that file is the only layout state kept between runs.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{ErrorKind, Read, Seek, SeekFrom};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail};
use corelog_collections::InsertAll;
use corelog_config::{BrokerConfig, ClusterNodes, ConfigLayers, Cores, ListenAddress};
use tokio::net::TcpSocket;

use super::StartArguments;
use super::nodes::{self, has_usual_ports};
use crate::args::{Setting, UsageError};
use crate::cert;

/// With more brokers, the Kafka port range would overlap the native one.
pub(super) const MOST_BROKERS: u16 = 9;
/// Enough for requests to cross cores; a machine that runs the clients too has none to spare.
const CORES: usize = 2;

const KAFKA_PORT: u16 = 9092;

const PROGRAM: &str = "corelog-broker";
const FILE: &str = "cluster.toml";
const SECURITY_DIR: &str = "security";
const SMALL: &str = "\
# Less than a broker takes on a machine of its own.
shard.memory.bytes = \"128 MiB\"
socket.request.max.bytes = \"64 MiB\"
journal.file.bytes = \"16 MiB\"
";

/// Bytes at the end of a broker's log that are searched for the cause of a failure.
const LAST_BYTES: u64 = 16 * 1024;

pub(super) struct Layout {
    pub(super) folder: PathBuf,
    pub(super) brokers: Vec<Broker>,
    /// The files of `--secure`, in this run or an earlier one.
    pub(super) security: Option<cert::Directory>,
    program: PathBuf,
    settings: Vec<Setting>,
    /// Whether each shard has its own Kafka port, in which case the first port does not identify
    /// the others.
    has_shard_listeners: bool,
    /// Locked for as long as this command runs.
    _file: File,
    /// See [`nodes::line`].
    _reserved_ports: Vec<TcpSocket>,
}

pub(super) struct Broker {
    pub(super) id: i32,
    /// Ports may be 0 until the broker has started once.
    pub(super) addresses: Addresses,
    listen: Addresses,
    cores: Cores,
}

#[derive(Clone, Default)]
pub(super) struct Addresses {
    pub(super) native: String,
    /// Empty if the Kafka listener is disabled.
    pub(super) kafka: String,
    pub(super) http: String,
}

impl Layout {
    /// Loads or creates the cluster directory. Writes nothing if the settings are invalid.
    pub(super) fn prepare(arguments: &StartArguments) -> anyhow::Result<Self> {
        let folder = arguments.data_dir.clone();
        let path = folder.join(FILE);
        let mut reserved_ports = Vec::new();
        let (text, is_new) = match std::fs::read_to_string(&path) {
            Ok(text) => (text, false),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                (new_file(arguments, &mut reserved_ports)?, true)
            }
            Err(error) => return Err(error).context(format!("cannot read {}", path.display())),
        };
        let mut config = read(&path, &text, &arguments.settings)?;
        check(arguments, &config, &path)?;
        if is_new {
            write(&folder, &text, arguments.secure)?;
        }
        let mut file = lock(&folder)?;
        if arguments
            .count()
            .is_some_and(|it| usize::from(it) > config.cluster_nodes.len())
        {
            let line = nodes::line(&config.cluster_nodes, arguments, &mut reserved_ports)?;
            config = grow(&path, &nodes::replace_line(&text, &line), arguments)?;
            file = lock(&folder)?;
        }
        let available = core_affinity::get_core_ids().unwrap_or_default();
        let available: Vec<usize> = available.into_iter().map(|core| core.id).collect();
        let mut settings = arguments.settings.clone();
        if let Some(setting) = common_store(&config, &folder) {
            // A broker does not create a store that is named: it may be a missing mount.
            let store = folder.join(STORE_FOLDER);
            std::fs::create_dir_all(&store)
                .with_context(|| format!("cannot create {}", store.display()))?;
            settings.push(setting);
        }
        Ok(Self {
            folder,
            security: certificates(arguments, &config)?,
            brokers: brokers(&config, arguments.cores, &available),
            program: arguments.program.clone().unwrap_or_else(program),
            settings,
            has_shard_listeners: config.kafka_shard_listeners,
            _file: file,
            _reserved_ports: reserved_ports,
        })
    }

    pub(super) fn broker(&self, id: i32) -> &Broker {
        let broker = self.brokers.iter().find(|broker| broker.id == id);
        broker.expect("only these were started")
    }

    /// Records a broker's addresses. A restart reuses them, because clients already know them.
    pub(super) fn note(&mut self, id: i32, addresses: Addresses) {
        for broker in self.brokers.iter_mut().filter(|broker| broker.id == id) {
            broker.listen.http.clone_from(&addresses.http);
            if !self.has_shard_listeners {
                broker.listen.kafka.clone_from(&addresses.kafka);
            }
            broker.addresses = addresses.clone();
        }
    }

    pub(super) fn command(&self, broker: &Broker) -> Command {
        let mut command = Command::new(&self.program);
        command.arg("--config").arg(self.folder.join(FILE));
        command.arg("--data-dir");
        command.arg(nodes::data_dir(&self.folder, broker.id));
        command.args(["--broker-id", &broker.id.to_string()]);
        command.args(["--cores", &broker.cores.to_string()]);
        command.args(["--listen", &broker.listen.native]);
        command.args(["--kafka-listen", &broker.listen.kafka]);
        command.args(["--http-listen", &broker.listen.http]);
        for Setting { name, value } in &self.settings {
            command.args(["--set", &format!("{name}={value}")]);
        }
        command
    }

    pub(super) fn log(&self, id: i32) -> PathBuf {
        self.folder.join(format!("broker-{id}.log"))
    }

    /// A broker's exit message: its log from the last line that begins with the program name, or
    /// else the last line.
    pub(super) fn last_words(&self, id: i32) -> String {
        let mut end = Vec::new();
        // If the log is unreadable, the exit code is still reported.
        drop(File::open(self.log(id)).and_then(|mut log| {
            let length = log.metadata()?.len();
            log.seek(SeekFrom::Start(length.saturating_sub(LAST_BYTES)))?;
            log.read_to_end(&mut end)
        }));
        let end = String::from_utf8_lossy(&end);
        let words = match end.rsplit_once(&format!("{PROGRAM}: ")) {
            Some((_, words)) => words,
            None => end.lines().next_back().unwrap_or("it said nothing"),
        };
        Vec::from_iter(words.trim().lines().map(str::trim)).join(" ")
    }
}

const STORE_FOLDER: &str = "remote";

/// Names a folder beside the data directories as the store of tiered topics, unless the user has
/// named one. It is not in the file, so that the cluster directory can be moved.
fn common_store(config: &BrokerConfig, folder: &Path) -> Option<Setting> {
    let is_named = config.remote_log_storage_url.is_some()
        || std::env::var_os("CORELOG_REMOTE_LOG_STORAGE_URL").is_some();
    (!is_named).then(|| Setting {
        name: "remote.log.storage.url".to_owned(),
        value: BrokerConfig::folder_url(&folder.join(STORE_FOLDER)),
    })
}

fn lock(folder: &Path) -> anyhow::Result<File> {
    let path = folder.join(FILE);
    let file = File::open(&path).with_context(|| format!("cannot read {}", path.display()))?;
    if file.try_lock().is_err() {
        bail!(
            "the cluster in {} runs already: stop it, or choose another --data-dir",
            folder.display()
        );
    }
    Ok(file)
}

/// Replaces the file with `text`, which lists more brokers. They join when they start.
fn grow(path: &Path, text: &str, arguments: &StartArguments) -> anyhow::Result<BrokerConfig> {
    let config = read(path, text, &arguments.settings)?;
    if arguments.count().map(usize::from) != Some(config.cluster_nodes.len()) {
        bail!(UsageError(format!(
            "to add brokers, `cluster.nodes` must be one line in {}, and not given with --set",
            path.display()
        )));
    }
    path.metadata()
        .and_then(|old| cert::write_file(path, text, old.permissions().mode()))
        .with_context(|| format!("cannot write to {}", path.display()))?;
    Ok(config)
}

fn new_file(
    arguments: &StartArguments,
    reserved_ports: &mut Vec<TcpSocket>,
) -> anyhow::Result<String> {
    let nodes = nodes::line(&ClusterNodes::default(), arguments, reserved_ports)?;
    let mut security = String::new();
    if arguments.secure {
        let dir = cert::Directory::new(&arguments.data_dir.join(SECURITY_DIR))?;
        security = format!("\n{}", cert::broker_settings(&dir, "SASL_SSL"));
    }
    Ok(format!(
        "# Every broker of `corelog cluster start` reads this file. Changes count from the next start on.\n\
         {nodes}\n{SMALL}{security}"
    ))
}

/// With `--secure`, creates the missing files and renews the brokers' certificate.
fn certificates(
    arguments: &StartArguments,
    config: &BrokerConfig,
) -> anyhow::Result<Option<cert::Directory>> {
    let path = arguments.data_dir.join(SECURITY_DIR);
    if !config.is_secured() || !(arguments.secure || path.exists()) {
        return Ok(None);
    }
    let mut dir = cert::Directory::new(&path)?;
    if arguments.secure {
        let nodes = config
            .cluster_nodes
            .iter()
            .map(|(_, address)| address.host());
        let hosts: BTreeSet<_> = nodes.chain(cert::LOOPBACK).map(str::to_owned).insert_all();
        cert::create(&mut dir, &Vec::from_iter(hosts), &[])?;
    }
    Ok(Some(dir))
}

/// The settings as the first broker would have them.
fn read(path: &Path, text: &str, settings: &[Setting]) -> Result<BrokerConfig, UsageError> {
    let layered = || {
        let mut layers = ConfigLayers::new();
        layers.file(&path.to_string_lossy(), text)?;
        for Setting { name, value } in settings {
            layers.flag(name, value)?;
        }
        // The brokers listen on their `cluster.nodes` addresses. The defaults would fail
        // validation.
        layers.flag("listen", "0.0.0.0:0")?;
        layers.flag("kafka.advertised.host", "listed")?;
        layers.build()
    };
    layered().map_err(|error| UsageError(error.to_string()))
}

/// Checks that the command line agrees with the existing cluster's configuration.
fn check(arguments: &StartArguments, config: &BrokerConfig, path: &Path) -> Result<(), UsageError> {
    if arguments.secure && !config.is_secured() {
        return Err(UsageError(format!(
            "the cluster of {} has neither TLS nor SASL: leave --secure out, or choose another \
             --data-dir for a new cluster",
            path.display()
        )));
    }
    let nodes = &config.cluster_nodes;
    // A broker that only leaves `cluster.nodes` would keep its replicas and its vote.
    if arguments
        .count()
        .is_some_and(|count| usize::from(count) < nodes.len())
    {
        return Err(UsageError(format!(
            "`cluster.nodes` in {} has {} brokers: leave the option out, or choose another \
             --data-dir for a new cluster",
            path.display(),
            nodes.len()
        )));
    }
    let host = arguments
        .host
        .as_ref()
        .map(|host| host.trim_matches(['[', ']']));
    let differs = if nodes.is_empty() {
        "no brokers"
    } else if nodes
        .iter()
        .any(|(_, it)| host.is_some_and(|host| host != it.host()))
    {
        "another host"
    } else if arguments.free_ports && has_usual_ports(nodes) {
        "the usual ports"
    } else {
        return Ok(());
    };
    Err(UsageError(format!(
        "`cluster.nodes` in {} has {differs}: change it there, leave the option out, or choose \
         another --data-dir for a new cluster",
        path.display()
    )))
}

fn write(dir: &Path, text: &str, has_secret: bool) -> anyhow::Result<()> {
    if dir
        .read_dir()
        .is_ok_and(|mut entries| entries.next().is_some())
    {
        bail!(
            "{} is not empty, and has no {FILE}: choose a new directory with --data-dir",
            dir.display()
        );
    }
    let mode = if has_secret { 0o600 } else { 0o666 };
    cert::write_file(&dir.join(FILE), text, mode)
        .with_context(|| format!("cannot write to {}", dir.display()))
}

/// Each broker gets cores of its own as far as there are enough.
fn brokers(config: &BrokerConfig, cores: Option<u16>, available: &[usize]) -> Vec<Broker> {
    let nodes = &config.cluster_nodes;
    let cores = cores.map_or((available.len() / nodes.len()).clamp(1, CORES), usize::from);
    let kafka_ports = match config.kafka_shard_listeners {
        true => cores.min(config.kafka_shard_nodes_max.into()),
        false => 1,
    };
    let brokers = nodes.iter().enumerate().map(|(place, (id, native))| {
        let at = |usual: usize| {
            let port = u16::try_from(usual).ok().filter(|_| has_usual_ports(nodes));
            ListenAddress::new(native.host(), port.unwrap_or(0)).to_string()
        };
        let listen = Addresses {
            native: native.to_string(),
            kafka: match config.kafka_listen {
                Some(_) => at(usize::from(KAFKA_PORT) + place * kafka_ports),
                None => String::new(),
            },
            http: at(usize::from(native.port()) + 1),
        };
        let own = available
            .iter()
            .copied()
            .cycle()
            .skip(place * cores)
            .take(cores);
        Broker {
            id: id.get(),
            addresses: listen.clone(),
            listen,
            cores: match available.is_empty() {
                true => Cores::Count(cores),
                false => Cores::List(own.collect()),
            },
        }
    });
    brokers.collect()
}

fn program() -> PathBuf {
    let beside = std::env::current_exe().map(|own| own.with_file_name(PROGRAM));
    beside
        .ok()
        .filter(|it| it.exists())
        .unwrap_or_else(|| PROGRAM.into())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    const USUAL: &str = "cluster.nodes = '1@localhost:9190, 2@localhost:9192, 3@localhost:9194'\n";

    fn laid_out(file: &str, cores: Option<u16>, available: &[usize]) -> Vec<String> {
        let config = read(Path::new(FILE), &format!("{file}{SMALL}"), &[]).unwrap();
        let brokers = brokers(&config, cores, available).into_iter();
        let reported =
            brokers.map(|it| format!("{} {} {}", it.cores, it.listen.kafka, it.listen.http));
        reported.map(|it| it.replace("localhost", "")).collect()
    }

    #[test]
    fn brokers_get_cores_of_their_own_where_there_are_enough_and_ports_that_count_up() {
        let many: Vec<usize> = (0..16).collect();
        assert_eq!(
            laid_out(USUAL, None, &many),
            ["0,1 :9092 :9191", "2,3 :9093 :9193", "4,5 :9094 :9195"]
        );
        assert_eq!(
            laid_out(USUAL, None, &[4, 6]),
            ["4, :9092 :9191", "6, :9093 :9193", "4, :9094 :9195"]
        );
    }

    #[test]
    fn a_port_for_each_shard_leaves_a_gap_between_the_brokers() {
        let file = format!("{USUAL}kafka.shard.listeners = true\n");
        assert_eq!(
            laid_out(&file, Some(2), &[0]),
            ["0,0 :9092 :9191", "0,0 :9094 :9193", "0,0 :9096 :9195"]
        );
    }

    #[test]
    fn beside_ports_that_the_system_picked_it_picks_the_others() {
        let file = "cluster.nodes = '1@localhost:40001'\n";
        assert_eq!(laid_out(file, None, &[0]), ["0, :0 :0"]);
    }
}
