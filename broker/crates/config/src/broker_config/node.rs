//! The settings of a node's identity and addresses.

macro_rules! append_rows {
    ($($earlier:tt)*) => { broker_table! {
        $($earlier)*

        /// The data directory. Created if missing; only one broker may use it at a time.
        "data.dir" =>
            data_dir: PathBuf = PathBuf::from("corelog-data"),
            Allowed::Text("the path of a directory");

        /// The listener for `corelog` and native clients. Port 0 picks a free port, which is
        /// printed and written to `ports.json` in the data directory.
        "listen" =>
            listen: ListenAddress = ListenAddress::new("127.0.0.1", 9190),
            Allowed::Text("HOST:PORT");

        /// The host advertised to clients. Defaults to the host of `listen`; if that is a wildcard,
        /// to this broker's host in `cluster.nodes`, or else the address that the client reached.
        "advertised.host" =>
            advertised_host: Option<String> = None,
            Allowed::OptionalText("a host name or address that clients can reach");

        /// The port advertised to native clients. 0: the port of `listen`.
        "advertised.port" =>
            advertised_port: u16 = 0,
            Allowed::integer(0, u16::MAX as i64);

        /// The listener for Kafka clients. Port 0 picks a free port; empty disables it.
        "kafka.listen" =>
            kafka_listen: Option<ListenAddress> = Some(ListenAddress::new("127.0.0.1", 9092)),
            Allowed::OptionalText("HOST:PORT");

        /// The host advertised to Kafka clients. Defaults to `advertised.host`, or is derived in
        /// the same way from `kafka.listen`.
        "kafka.advertised.host" =>
            kafka_advertised_host: Option<String> = None,
            Allowed::OptionalText("a host name or address that clients can reach");

        /// The port advertised to Kafka clients. 0: the port of `kafka.listen`. With
        /// `kafka.shard.listeners`, the first of consecutive ports.
        "kafka.advertised.port" =>
            kafka_advertised_port: u16 = 0,
            Allowed::integer(0, u16::MAX as i64);

        /// Named listeners for Kafka clients and controllers, in place of `kafka.listen`. An empty
        /// host binds all addresses.
        "listeners" =>
            listeners: Endpoints = Endpoints::default(),
            Endpoints::ALLOWED;

        /// What the clients of each of `listeners` are told. Defaults to the listener's own
        /// address, with `kafka.advertised.host` or `advertised.host` if set.
        "advertised.listeners" =>
            advertised_listeners: Endpoints = Endpoints::default(),
            Endpoints::ALLOWED;

        /// Each listener's security protocol.
        "listener.security.protocol.map" =>
            listener_security_protocol_map: Option<String> = None,
            Allowed::OptionalText("`NAME:PROTOCOL`, separated by commas");

        /// The `listeners` that serve other nodes instead of Kafka clients.
        "controller.listener.names" =>
            controller_listener_names: Option<String> = None,
            Allowed::OptionalText("names, separated by commas");

        /// Names one of `listeners`. By default, `listen` binds and advertises the same hosts as that
        /// listener. If not set, PLAINTEXT or else the first.
        "inter.broker.listener.name" =>
            inter_broker_listener_name: Option<String> = None,
            Allowed::OptionalText("a name");

        /// Named listeners for native clients, in addition to `listen`.
        "native.listeners" =>
            native_listeners: Endpoints = Endpoints::default(),
            Endpoints::ALLOWED;

        /// What the clients of each of `native.listeners` are told.
        "native.advertised.listeners" =>
            native_advertised_listeners: Endpoints = Endpoints::default(),
            Endpoints::ALLOWED;

        /// Presents each shard to Kafka clients as a broker, on consecutive ports from that of
        /// each listener, so that requests arrive at the partition's shard.
        "kafka.shard.listeners" =>
            kafka_shard_listeners: bool = false,
            Allowed::Boolean;

        /// The most brokers that `kafka.shard.listeners` presents; further shards share them. Some
        /// clients start a thread per broker.
        "kafka.shard.nodes.max" =>
            kafka_shard_nodes_max: u16 = 8,
            Allowed::integer(1, KAFKA_NODES_PER_BROKER as i64);

        /// Decompresses the batches of Kafka clients to validate their records, as Kafka does.
        /// `false` saves that CPU time, but a faulty producer can then block consumers.
        "kafka.validate.compressed.batches" =>
            kafka_validate_compressed_batches: bool = true,
            Allowed::Boolean;

        /// Whether an unknown topic is created when a Kafka client asks for it. Native clients
        /// create topics explicitly.
        "auto.create.topics.enable" =>
            auto_create_topics_enable: bool = true,
            Allowed::Boolean;

        /// The listener for `/metrics`, `/health`, `/live` and `/ready`. Port 0 picks a free port.
        "http.listen" =>
            http_listen: ListenAddress = ListenAddress::new("127.0.0.1", 9191),
            Allowed::Text("HOST:PORT");

        /// The most labelled series in `/metrics`: five per topic, three per partition, and one per
        /// partition that a group reads. `corelog_series_left_out` counts the rest.
        "metrics.series.max" =>
            metrics_series_max: usize = 20_000,
            Allowed::integer(0, 10_000_000);

        /// The CPU cores that each run a shard. `all` uses fewer if the CPU quota, memory or open
        /// file limit is too small. Shards are pinned if their cores are listed, or if all are used.
        /// If it is not set, a new data directory with eight physical cores or more gets one shard
        /// for each of those.
        "cores" =>
            cores: Cores = Cores::All,
            Allowed::Text("`all`, a number from 1 to 1024, or a list such as `0,2-3`");

        /// The id of this node, fixed at its first startup.
        "broker.id" =>
            broker_id: BrokerId = BrokerId::new(1),
            Allowed::integer(0, i32::MAX as i64);

        /// The cluster that the data directory must belong to. Defaults to the directory's own id,
        /// or a random one.
        "cluster.id" =>
            cluster_id: Option<String> = None,
            Allowed::OptionalText("1 to 64 letters, digits and `_-.+/=`");

        /// All nodes, including this one. A new cluster forms when all run with the same list; a
        /// new node joins their existing cluster. Empty: a single broker.
        "cluster.nodes" =>
            cluster_nodes: ClusterNodes = ClusterNodes::default(),
            Allowed::OptionalText(
                "`ID@HOST:PORT` for each node, separated by commas, with no id or address twice, no port 0 and no host such as 0.0.0.0"
            );

        /// In place of `cluster.nodes`: only the controllers, as in Kafka. Without
        /// `cluster.secret`, their controller listeners accept nodes from any address.
        "controller.quorum.voters" =>
            controller_quorum_voters: ClusterNodes = ClusterNodes::default(),
            Allowed::OptionalText("`ID@HOST:PORT` for each controller, separated by commas");

        /// Like `controller.quorum.voters`, which overrides it, without the ids.
        "controller.quorum.bootstrap.servers" =>
            controller_quorum_bootstrap_servers: Vec<ListenAddress> = Vec::new(),
            Allowed::OptionalText("`HOST:PORT` for each controller, separated by commas");

        /// The shared secret that authenticates nodes; never sent or shown. Without it, nodes are
        /// accepted from loopback and the addresses of listed or registered nodes.
        "cluster.secret" =>
            cluster_secret: Option<Secret> = None,
            Allowed::OptionalText("a text that nobody guesses, such as 32 random letters");

        /// Also accepted while a rolling restart changes `cluster.secret`.
        "cluster.secret.previous" =>
            cluster_secret_previous: Option<Secret> = None,
            Allowed::OptionalText("the old secret, `none` if there was none");

        /// A `broker` holds partitions and serves clients; a `controller` may vote on the metadata.
        "process.roles" =>
            process_roles: ProcessRoles = ProcessRoles::Both,
            Allowed::AnyOf(&["broker", "controller"]);

        /// An additional listener for other nodes only, for a separate network.
        "peer.listen" =>
            peer_listen: Option<ListenAddress> = None,
            Allowed::OptionalText("HOST:PORT");

        /// The address advertised to other nodes. Defaults to `peer.listen`, then this node's entry
        /// in `cluster.nodes`, then the address for clients.
        "peer.advertised" =>
            peer_advertised: Option<ListenAddress> = None,
            Allowed::OptionalText("HOST:PORT");
    } };
}

pub(super) use append_rows;
