#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;

const GIB: u64 = 1 << 30;

fn machine(cpus: usize) -> Machine {
    Machine {
        topology: Topology::new(&Vec::from_iter(0..cpus), &|cpu| (0, cpu)),
        defaults_to_physical_cores: true,
        resource_limits: ResourceLimits {
            memory: 64 * GIB,
            cpus: None,
        },
        open_files_limit: 1 << 20,
        open_files: 10,
    }
}

fn with_files(cpus: usize, open_files_limit: u64) -> Machine {
    Machine {
        open_files_limit,
        ..machine(cpus)
    }
}

fn with_memory(cpus: usize, memory: u64) -> Machine {
    let mut machine = machine(cpus);
    machine.resource_limits.memory = memory;
    machine
}

fn set(settings: &[(&str, &str)]) -> BrokerConfig {
    let mut layers = corelog_config::ConfigLayers::new();
    for (key, value) in settings {
        layers.flag(key, value).unwrap();
    }
    layers.build().unwrap()
}

/// The worst-case descriptor count, computed from the constants.
fn total(machine: &Machine, config: &BrokerConfig, shares: &Resources) -> u64 {
    let shards = shares.cpus.len() as u64;
    let of_log = LogOptions::descriptors(shares.files.segments, config.journal_files) as u64;
    let connections = shares.files.connections + max_pending_rejections(shares.files.connections);
    let sockets = 3 + max_http_connections(machine.open_files_limit) as u64;
    machine.open_files
        + PROCESS_FILES
        + sockets
        + shards * (EXECUTOR_FILES + of_log)
        + connections as u64
}

#[test]
fn a_large_machine_lowers_no_setting() {
    let mut config = BrokerConfig::default();
    let shares = Resources::of(&machine(8), &mut config).unwrap();
    let expected = BrokerConfig {
        log_cleaner_dedupe_buffer_size: ByteSize::mib(8 * 64),
        ..BrokerConfig::default()
    };
    assert_eq!(config, expected);
    assert_eq!(shares.cpus, (0..8).map(Some).collect::<Vec<_>>());
    assert_eq!(shares.files.segments, SEGMENTS_MAX);
    let mut options = ListenerOptions::from(&config);
    shares.files.bound(&mut options);
    assert_eq!(options.max_connections, 20_000);
}

#[test]
fn whatever_the_limit_all_files_together_stay_within_it() {
    for cpus in [1, 2, 16] {
        for limit in [300, 1024, 4096, 65_536, 1 << 20] {
            let machine = with_files(cpus, limit);
            let mut config = set(&[("cores", &cpus.to_string())]);
            let shares = match Resources::of(&machine, &mut config) {
                Ok(shares) => shares,
                Err(ResourceError::Files { needed, .. }) => {
                    assert!(limit < needed, "{cpus} cores, {limit} files");
                    let enough = with_files(cpus, needed);
                    let shares = Resources::of(&enough, &mut config).unwrap();
                    assert_eq!(shares.files.segments, SEGMENTS_MIN);
                    assert!(total(&enough, &config, &shares) <= needed);
                    continue;
                }
                Err(error) => panic!("{error}"),
            };
            assert!(total(&machine, &config, &shares) <= limit);
            assert!(shares.files.connections >= CONNECTIONS_MIN);
        }
    }
}

#[test]
fn the_limit_that_a_node_of_a_cluster_asks_for_is_enough() {
    let nodes = "1@a.example:9190,2@b.example:9190,3@c.example:9190";
    let mut config = set(&[
        ("cores", "4"),
        ("cluster.nodes", nodes),
        ("listen", "0.0.0.0:9190"),
        ("advertised.host", "a.example"),
    ]);
    let error = Resources::of(&with_files(4, 64), &mut config).unwrap_err();
    let ResourceError::Files { needed, .. } = error else {
        panic!("{error}");
    };
    Resources::of(&with_files(4, needed), &mut config).unwrap();
}

#[test]
fn connections_are_bounded_by_the_files_that_are_left() {
    let mut config = BrokerConfig::default();
    let shares = Resources::of(&with_files(2, 1024), &mut config).unwrap();
    let mut options = ListenerOptions::from(&config);
    shares.files.bound(&mut options);
    assert!((400..1024).contains(&options.max_connections));
    assert_eq!(options.file_budget.unwrap().open_files, 1024);
    config.max_connections = 100;
    let mut options = ListenerOptions::from(&config);
    shares.files.bound(&mut options);
    assert_eq!(options.max_connections, 100);
    assert_eq!(
        options.file_budget.unwrap().connections,
        shares.files.connections
    );
}

#[test]
fn too_few_files_are_rejected_with_the_number_needed() {
    let mut config = set(&[("cores", "2")]);
    let error = Resources::of(&with_files(2, 64), &mut config).unwrap_err();
    let ResourceError::Files {
        needed, limit: 64, ..
    } = error
    else {
        panic!("{error}");
    };
    assert!(error.to_string().contains(&format!("ulimit -n {needed}")));
}

#[test]
fn shards_are_pinned_if_their_cores_are_named_or_all_are_used() {
    let cpus = |cores| {
        Resources::of(&machine(2), &mut set(&[("cores", cores)]))
            .unwrap()
            .cpus
    };
    assert_eq!(cpus("1"), [None]);
    assert_eq!(cpus("1,"), [Some(1)]);
    assert_eq!(cpus("2"), [Some(0), Some(1)]);
    assert_eq!(cpus("all"), [Some(0), Some(1)]);
}

#[test]
fn sibling_threads_get_no_shard_by_default_and_the_settings_in_force_say_so() {
    let mut smt = Machine {
        topology: Topology::new(&Vec::from_iter(0..32), &|cpu| (0, cpu & !1)),
        ..machine(32)
    };
    let mut config = BrokerConfig::default();
    let cpus = Resources::of(&smt, &mut config).unwrap().cpus;
    assert_eq!(cpus, Vec::from_iter((0..32).step_by(2).map(Some)));
    assert_eq!(config.cores, Cores::List((0..32).step_by(2).collect()));

    smt.defaults_to_physical_cores = false;
    let mut config = BrokerConfig::default();
    assert_eq!(Resources::of(&smt, &mut config).unwrap().cpus.len(), 32);
    assert_eq!(config.cores, Cores::All);
}

#[test]
fn all_cores_means_as_many_as_there_is_enough_for() {
    let mut contained = machine(64);
    contained.resource_limits.cpus = Some(2);
    let shares = Resources::of(&contained, &mut BrokerConfig::default()).unwrap();
    assert_eq!(shares.cpus, [None, None]);
    let shares = Resources::of(&contained, &mut set(&[("cores", "3")])).unwrap();
    assert_eq!(shares.cpus, [None; 3], "as it was asked for");

    let few_files = Resources::of(&with_files(64, 1024), &mut BrokerConfig::default()).unwrap();
    assert!((2..64).contains(&few_files.cpus.len()));
    let little = with_memory(64, GIB);
    let little_memory = Resources::of(&little, &mut BrokerConfig::default()).unwrap();
    assert!((2..64).contains(&little_memory.cpus.len()));
}

#[test]
fn a_small_container_lowers_what_nobody_set() {
    let mut config = BrokerConfig::default();
    let shares = Resources::of(&with_memory(2, GIB / 4), &mut config).unwrap();
    assert_eq!(shares.cpus.len(), 2);
    config.validate().unwrap();
    let buffers = 2 * config.shard_memory_bytes.get() + config.remote_log_memory_bytes.get();
    assert!(buffers <= GIB / 8, "{buffers}");
    assert_eq!(config.max_connections, 2048);
}

#[test]
fn what_somebody_set_is_kept_or_rejected() {
    let settings = [("shard.memory.bytes", "256 MiB"), ("cores", "2")];
    let mut config = set(&settings);
    Resources::of(&with_memory(2, GIB), &mut config).unwrap();
    assert_eq!(config.shard_memory_bytes, ByteSize::mib(256));
    let rejected = Resources::of(&with_memory(2, GIB / 4), &mut config).unwrap_err();
    assert_eq!(
        rejected.to_string(),
        "the broker needs 592 MiB of memory with shard.memory.bytes = 256 MiB (shards: 2), and there are \
         256 MiB: raise the container's limit, or set fewer `cores` or a lower value"
    );
    let mut config = set(&[("socket.request.max.bytes", "100 MiB"), ("cores", "2")]);
    let rejected = Resources::of(&with_memory(2, GIB / 4), &mut config).unwrap_err();
    assert!(
        rejected
            .to_string()
            .contains("socket.request.max.bytes = 100 MiB")
    );
}

#[test]
fn the_memory_that_a_rejection_names_is_enough() {
    for cores in ["1", "2", "5"] {
        for setting in [
            ("message.max.bytes", "1 MiB"),
            ("socket.request.max.bytes", "100 MiB"),
        ] {
            let mut config = set(&[("cores", cores), setting]);
            let rejected = Resources::of(&with_memory(8, GIB / 16), &mut config).unwrap_err();
            let ResourceError::Memory { needed, .. } = rejected else {
                panic!("{rejected}");
            };
            assert!(
                Resources::of(&with_memory(8, (needed - 1) << 20), &mut config.clone()).is_err()
            );
            Resources::of(&with_memory(8, needed << 20), &mut config).unwrap();
        }
    }
}

#[test]
fn cores_that_cannot_be_listed_are_refused_with_the_system_call() {
    let mut config = set(&[("cores", "1")]);
    let error = Resources::of(&machine(0), &mut config).err().unwrap();
    assert!(error.to_string().contains("sched_getaffinity"), "{error}");
}
