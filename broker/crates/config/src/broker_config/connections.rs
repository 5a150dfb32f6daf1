//! The settings of connections and requests.

macro_rules! append_rows {
    ($($earlier:tt)*) => { broker_table! {
        $($earlier)*

        /// The most client connections. Lowered to fit the open file limit and, unless set
        /// explicitly, the memory.
        "max.connections" =>
            max_connections: usize = 20_000,
            Allowed::integer(1, i32::MAX as i64);

        /// The most client connections from one IP address. 0 admits only addresses with an
        /// override.
        "max.connections.per.ip" =>
            max_connections_per_ip: usize = i32::MAX as usize,
            Allowed::integer(0, i32::MAX as i64);

        /// Replaces `max.connections.per.ip` for these addresses.
        "max.connections.per.ip.overrides" =>
            max_connections_per_ip_overrides: ConnectionOverrides = ConnectionOverrides::default(),
            Allowed::OptionalText(
                "`IP:COUNT` for each address, separated by commas, with no host names and no address twice"
            );

        /// The most new client connections per second. Further Kafka clients wait, and native ones
        /// are rejected.
        "max.connection.creation.rate" =>
            max_connection_creation_rate: usize = i32::MAX as usize,
            Allowed::integer(1, i32::MAX as i64);

        /// The timeout for a new connection's TLS handshake, first frame and authentication.
        "connection.hello.timeout.ms" =>
            connection_hello_timeout: Duration = Duration::from_secs(10),
            Allowed::millis(10, 600_000);

        /// The timeout for the rest, or the next 64 KiB, of a request. If set explicitly, it
        /// replaces `connections.max.idle.ms` for unread responses.
        "connection.stall.timeout.ms" =>
            connection_stall_timeout: Duration = Duration::from_secs(30),
            Allowed::millis(10, 600_000);

        /// Closes a connection that has no requests or subscriptions, or does not read its
        /// responses, for this long.
        "connections.max.idle.ms" =>
            connections_max_idle: Duration = Duration::from_secs(600),
            Allowed::millis(1_000, 86_400_000);

        /// The TCP keepalive interval. Three failed probes close the connection.
        "connection.keepalive.ms" =>
            connection_keepalive: Duration = Duration::from_secs(60),
            Allowed::millis(1_000, 7_200_000);

        /// Requests in flight per connection. At the limit, the broker pauses reading from it.
        "connection.requests.max" =>
            connection_requests_max: usize = 256,
            Allowed::integer(1, 65_536);

        /// Memory for one connection's requests and responses. At the limit, the broker pauses reading
        /// from it. A single larger frame is allowed.
        "connection.memory.bytes" =>
            connection_memory_bytes: ByteSize = ByteSize::mib(16),
            Allowed::bytes(ByteSize::kib(64), ByteSize::gib(1));

        /// The most subscriptions per connection.
        "connection.subscriptions.max" =>
            connection_subscriptions_max: usize = 4096,
            Allowed::integer(1, 65_536);

        /// The largest metadata part of a native frame.
        "frame.metadata.max.bytes" =>
            frame_metadata_max_bytes: ByteSize = ByteSize::mib(1),
            Allowed::bytes(ByteSize::kib(4), ByteSize::mib(16));

        /// The largest native payload or Kafka request. The default is capped at half of an
        /// automatically lowered `shard.memory.bytes`.
        "socket.request.max.bytes" =>
            socket_request_max_bytes: ByteSize = ByteSize::mib(100),
            Allowed::bytes(ByteSize::kib(64), ByteSize::gib(1));

        /// `SO_SNDBUF` of clients' connections. With -1, Linux tunes it within the memory account.
        "socket.send.buffer.bytes" =>
            socket_send_buffer_bytes: Option<ByteSize> = None,
            Allowed::bytes(ByteSize::bytes(0), ByteSize::bytes(i32::MAX as u64)).or_unlimited(-1);

        /// The same for `SO_RCVBUF`.
        "socket.receive.buffer.bytes" =>
            socket_receive_buffer_bytes: Option<ByteSize> = None,
            Allowed::bytes(ByteSize::bytes(0), ByteSize::bytes(i32::MAX as u64)).or_unlimited(-1);

        /// `SO_RCVBUF` of the connections between brokers' shards. With -1, Linux tunes it.
        "replica.socket.receive.buffer.bytes" =>
            replica_socket_receive_buffer_bytes: Option<ByteSize> = None,
            Allowed::bytes(ByteSize::bytes(0), ByteSize::bytes(i32::MAX as u64)).or_unlimited(-1);

        /// The largest fetch response; a single larger batch is sent alone.
        "fetch.max.bytes" =>
            fetch_max_bytes: ByteSize = ByteSize::mib(55),
            Allowed::bytes(ByteSize::kib(1), ByteSize::gib(1));
    } };
}

pub(super) use append_rows;
