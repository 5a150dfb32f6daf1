//! A whole broker in a process of its own, under callgrind.
//!
//! It is embedded in this program, because callgrind sees no calls of `malloc` in `corelog-broker`,
//! which has mimalloc.

use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use corelog_broker::broker::Broker;
use corelog_broker::config::ConfigLayers;
use corelog_harness::{BrokerProcess, KillOnDrop, broker_binary, unused_address};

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

/// Instructions and allocations of the first of `brokers`, from its start to its end. `work` gets
/// the ports of all.
pub(crate) fn count(brokers: i32, work: impl FnOnce(&[Ports]) -> Result<()>) -> Result<[f64; 2]> {
    check_valgrind()?;
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let profile = dir.path().join("callgrind.out");
    let ports = Vec::from_iter((0..brokers).map(|_| Ports {
        native: unused_address(),
        kafka: unused_address(),
    }));
    let counted = Command::new("valgrind")
        .args(["--tool=callgrind", "--quiet", "--compress-strings=no"])
        .arg("--fair-sched=yes")
        .arg(format!("--callgrind-out-file={}", profile.display()))
        .arg(std::env::current_exe()?)
        .arg("--serve-counted")
        .args(settings(1, &ports))
        .arg(format!("data.dir={}", dir.path().join("1").display()))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn();
    let mut counted = KillOnDrop(counted?);
    let others = Vec::from_iter((2..=ports.len()).map(|id| {
        let settings = settings(id, &ports);
        let options = Vec::from_iter(settings.iter().flat_map(|it| ["--set", it]));
        let data_dir = dir.path().join(id.to_string());
        BrokerProcess::spawn_for_bench(Command::new(broker_binary()), &data_dir, &options)
    }));
    let mut stdout = BufReader::new(counted.0.stdout.take().context("it is piped")?);
    let serves = stdout.read_line(&mut String::new())? > 0;
    ensure!(serves, "the broker did not start under valgrind");
    let others = others.into_iter().map(BrokerProcess::serving);
    let others: Vec<_> = others.collect::<Result<_, _>>()?;
    let worked = work(&ports);
    // Waiting closes its input, which ends it.
    let status = counted.0.wait()?;
    others.into_iter().for_each(BrokerProcess::stop_cleanly);
    worked?;
    ensure!(status.success(), "the broker under valgrind: {status}");
    totals(&std::fs::read_to_string(profile)?)
}

/// Serves until its input ends.
pub(crate) fn serve(settings: &[&str]) -> Result<()> {
    let mut layers = ConfigLayers::new();
    for (key, value) in settings.iter().filter_map(|it| it.split_once('=')) {
        layers.flag(key, value)?;
    }
    let broker = Broker::start(layers.build()?)?;
    println!("serving");
    std::io::stdin().read_to_end(&mut Vec::new())?;
    Ok(broker.stop()?)
}

/// Each is `KEY=VALUE`. Ids start at 1.
fn settings(id: usize, ports: &[Ports]) -> Vec<String> {
    let Ports { native, kafka } = ports[id - 1];
    let mut settings = format!(
        "broker.id={id} listen={native} kafka.listen={kafka} http.listen=127.0.0.1:0 cores=1 \
         shard.memory.bytes={MEMORY_BYTES} shard.io.memory.bytes=1MiB socket.request.max.bytes=2MiB"
    );
    if ports.len() > 1 {
        let nodes = (1..)
            .zip(ports)
            .map(|(id, it)| format!("{id}@{}", it.native));
        settings += &format!(" cluster.nodes={}", Vec::from_iter(nodes).join(","));
    }
    settings.split(' ').map(str::to_owned).collect()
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
