//! A whole broker in a process of its own, under callgrind.

use std::io::{BufRead, BufReader, Read};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use corelog_broker::broker::Broker;
use corelog_broker::config::{BrokerConfig, ByteSize, ClusterNodes, Cores, ListenAddress};
use corelog_protocol::BrokerId;

/// In older versions, a thread that waits in `io_uring_enter` blocks all others.
const OLDEST_VALGRIND: [u32; 2] = [3, 23];

const ALLOCATING: [&str; 4] = ["malloc", "calloc", "realloc", "posix_memalign"];

/// The buffers of a broker. Few, so that they are soon full.
pub(crate) const MEMORY_BYTES: u64 = 16 << 20;

/// Where a broker listens.
#[derive(Clone, Copy)]
pub(crate) struct Ports {
    pub(crate) native: SocketAddr,
    pub(crate) kafka: SocketAddr,
}

/// Instructions and allocations of the first of `brokers`, from its start to its end. The others run
/// in this process. `work` gets the ports of all.
pub(crate) fn count(brokers: i32, work: impl FnOnce(&[Ports]) -> Result<()>) -> Result<[f64; 2]> {
    check_valgrind()?;
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let profile = dir.path().join("callgrind.out");
    let nodes = cluster_nodes(brokers)?;
    let mut child = Command::new("valgrind")
        .args(["--tool=callgrind", "--quiet", "--compress-strings=no"])
        .arg("--fair-sched=yes")
        .arg(format!("--callgrind-out-file={}", profile.display()))
        .arg(std::env::current_exe()?)
        .args(["--serve-counted", &nodes])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let others: Vec<Broker> = std::thread::scope(|scope| {
        let (dir, nodes) = (dir.path(), &nodes);
        let start = |id: i32| scope.spawn(move || start(id, nodes, &dir.join(id.to_string())));
        let starting: Vec<_> = (2..=brokers).map(start).collect();
        let started = starting
            .into_iter()
            .map(|it| it.join().expect("it does not panic"));
        started.collect::<Result<_>>()
    })?;
    let mut line = String::new();
    BufReader::new(child.stdout.take().context("it is piped")?).read_line(&mut line)?;
    let addresses = line.trim().split_once(' ');
    let (native, kafka) = addresses.context("the broker did not start under valgrind")?;
    let (native, kafka) = (native.parse()?, kafka.parse()?);
    let mut ports = vec![Ports { native, kafka }];
    for other in &others {
        ports.push(ports_of(other)?);
    }
    let worked = work(&ports);
    // Waiting closes its input, which ends it.
    let status = child.wait()?;
    for other in others {
        other.stop()?;
    }
    worked?;
    ensure!(status.success(), "the broker under valgrind: {status}");
    totals(&std::fs::read_to_string(profile)?)
}

/// Serves until its input ends.
pub(crate) fn serve(nodes: &str) -> Result<()> {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let broker = start(1, nodes, dir.path())?;
    let Ports { native, kafka } = ports_of(&broker)?;
    println!("{native} {kafka}");
    std::io::stdin().read_to_end(&mut Vec::new())?;
    Ok(broker.stop()?)
}

/// `cluster.nodes` with unused ports. Empty for a single broker.
fn cluster_nodes(brokers: i32) -> Result<String> {
    if brokers == 1 {
        return Ok(String::new());
    }
    let (mut nodes, mut sockets) = (Vec::new(), Vec::new());
    for id in 1..=brokers {
        let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        nodes.push(format!("{id}@{}", socket.local_addr()?));
        sockets.push(socket);
    }
    Ok(nodes.join(","))
}

fn start(id: i32, nodes: &str, dir: &Path) -> Result<Broker> {
    let own = nodes
        .split(',')
        .find_map(|it| it.strip_prefix(&format!("{id}@")));
    let port = own
        .map(str::parse::<SocketAddr>)
        .transpose()?
        .map_or(0, |it| it.port());
    Ok(Broker::start(BrokerConfig {
        broker_id: BrokerId::new(id),
        cluster_nodes: own.map_or(Ok(ClusterNodes::default()), |_| nodes.parse())?,
        data_dir: dir.to_owned(),
        listen: ListenAddress::new("127.0.0.1", port),
        kafka_listen: Some(ListenAddress::new("127.0.0.1", 0)),
        http_listen: ListenAddress::new("127.0.0.1", 0),
        cores: Cores::Count(1),
        shard_memory_bytes: ByteSize::mib(MEMORY_BYTES >> 20),
        shard_io_memory_bytes: ByteSize::mib(1),
        socket_request_max_bytes: ByteSize::mib(2),
        ..BrokerConfig::default()
    })?)
}

fn ports_of(broker: &Broker) -> Result<Ports> {
    let addresses = broker.addresses();
    Ok(Ports {
        native: addresses.native,
        kafka: addresses.kafka.context("it has a Kafka listener")?,
    })
}

fn check_valgrind() -> Result<()> {
    let output = Command::new("valgrind").arg("--version").output();
    let output = output.context("cannot start valgrind: it has to be installed")?;
    let text = String::from_utf8(output.stdout)?;
    let found = text.trim();
    let numbers = found.split(['-', '.']);
    let version = numbers.filter_map(|it| it.parse::<u32>().ok());
    let [major, minor] = OLDEST_VALGRIND;
    ensure!(
        version.ge(OLDEST_VALGRIND),
        "{found} cannot run a broker: install {major}.{minor} or later"
    );
    Ok(())
}

/// In a profile, `calls=COUNT POSITION` follows the `cfn=NAME` of the function called.
fn totals(profile: &str) -> Result<[f64; 2]> {
    let (mut instructions, mut allocations, mut allocates) = (0_u64, 0_u64, false);
    for line in profile.lines() {
        let mut words = line.split(['=', ' ', '@']);
        match (words.next(), words.next()) {
            (Some("cfn"), Some(name)) => allocates = ALLOCATING.contains(&name),
            (Some("calls"), Some(calls)) if allocates => allocations += calls.parse::<u64>()?,
            (Some("totals:"), Some(total)) => instructions = total.parse()?,
            _ => {}
        }
    }
    ensure!(instructions > 0, "callgrind counted no instructions");
    ensure!(allocations > 0, "callgrind counted no call of malloc");
    Ok([instructions as f64, allocations as f64])
}
