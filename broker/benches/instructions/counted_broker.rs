//! A whole broker in a process of its own, under callgrind.

use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use corelog_broker::broker::Broker;
use corelog_broker::config::{BrokerConfig, Cores, ListenAddress};

/// In older versions, a thread that waits in `io_uring_enter` blocks all others.
const OLDEST_VALGRIND: [u32; 2] = [3, 23];

const ALLOCATING: [&str; 4] = ["malloc", "calloc", "realloc", "posix_memalign"];

/// Instructions and allocations of a broker from its start to its end. `work` gets the addresses of
/// its native and its Kafka listener.
pub(crate) fn count(work: impl FnOnce(SocketAddr, SocketAddr) -> Result<()>) -> Result<[f64; 2]> {
    check_valgrind()?;
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let profile = dir.path().join("callgrind.out");
    let mut child = Command::new("valgrind")
        .args(["--tool=callgrind", "--quiet", "--compress-strings=no"])
        .arg("--fair-sched=yes")
        .arg(format!("--callgrind-out-file={}", profile.display()))
        .arg(std::env::current_exe()?)
        .arg("--serve-counted")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut line = String::new();
    BufReader::new(child.stdout.take().context("it is piped")?).read_line(&mut line)?;
    let addresses = line.trim().split_once(' ');
    let (native, kafka) = addresses.context("the broker did not start under valgrind")?;
    let worked = work(native.parse()?, kafka.parse()?);
    // Waiting closes its input, which ends it.
    let status = child.wait()?;
    worked?;
    ensure!(status.success(), "the broker under valgrind: {status}");
    totals(&std::fs::read_to_string(profile)?)
}

/// Serves until its input ends.
pub(crate) fn serve() -> Result<()> {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let broker = Broker::start(BrokerConfig {
        data_dir: dir.path().to_owned(),
        listen: ListenAddress::new("127.0.0.1", 0),
        kafka_listen: Some(ListenAddress::new("127.0.0.1", 0)),
        http_listen: ListenAddress::new("127.0.0.1", 0),
        cores: Cores::Count(1),
        ..BrokerConfig::default()
    })?;
    let addresses = broker.addresses();
    let kafka = addresses.kafka.context("it has a Kafka listener")?;
    println!("{} {kafka}", addresses.native);
    std::io::stdin().read_to_end(&mut Vec::new())?;
    Ok(broker.stop()?)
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
