//! Binds a node's listening sockets, and derives what it advertises for them. Blocks on the
//! resolver, so it runs before the executors start.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs};

use corelog_config::{BrokerConfig, ListenAddress, Listener};
use corelog_listener::ListenerNames;
use corelog_listener::kafka::Nodes;
use corelog_metadata::{BrokerRegistration, KafkaPorts};
use corelog_runtime::ListeningSocket;

use super::{Addresses, StartError};

pub struct Sockets {
    /// One for each of `BrokerConfig::listeners_for_native`.
    pub native: Vec<ListeningSocket>,
    /// For each of `BrokerConfig::listeners_for_kafka`, one per advertised node.
    pub kafka: Vec<Vec<ListeningSocket>>,
    /// `peer.listen`
    pub peer: Option<ListeningSocket>,
}

impl Sockets {
    /// Binds all but `http.listen`.
    pub(super) fn bind(config: &BrokerConfig, shards: u16) -> Result<Self, StartError> {
        let nodes = Nodes::count(config, shards);
        config.check_ports(nodes)?;
        let kafka = config.listeners_for_kafka().into_iter();
        let kafka = kafka
            .map(|it| bind_nodes(config, &it, nodes))
            .collect::<Result<_, _>>()?;
        let peer = config.peer_listen.as_ref().map(|address| {
            let bound = address.resolve().and_then(ListeningSocket::bind);
            bound.map_err(listen_error(address))
        });
        let peer = peer.transpose()?;
        // `listen` is bound last, since it may have to give way to the others.
        let mut native = Vec::new();
        for listener in config.listeners_for_native().iter().rev() {
            let bound = resolve(listener, config).and_then(|address| {
                match listener.name.is_none() && config.may_move_listen() {
                    true => bind_or_move("listen", address, ListeningSocket::bind),
                    false => ListeningSocket::bind(address),
                }
            });
            native.insert(0, bound.map_err(listen_error(&listener.address()))?);
        }
        Ok(Self {
            native,
            kafka,
            peer,
        })
    }

    /// The first socket of each protocol.
    pub(super) fn addresses(&self, http: &TcpListener) -> io::Result<Addresses> {
        let kafka = self.kafka.iter().flatten().next();
        Ok(Addresses {
            native: self.native[0].local_addr()?,
            kafka: kafka.map(ListeningSocket::local_addr).transpose()?,
            http: http.local_addr()?,
        })
    }

    /// A registration with only the addresses filled in, and the listener name of each socket.
    pub(super) fn advertise(
        &self,
        config: &BrokerConfig,
        shards: u16,
    ) -> io::Result<(BrokerRegistration, ListenerNames)> {
        let port = config.advertised_port(self.native[0].local_addr()?.port());
        let mut broker =
            BrokerRegistration::new(config.broker_id, config.advertised_host(), port, shards);
        let mut names = ListenerNames::default();
        for (listener, sockets) in config.listeners_for_kafka().iter().zip(&self.kafka) {
            let bound = sockets.iter().map(ListeningSocket::local_addr);
            let bound = bound.collect::<io::Result<Vec<_>>>()?;
            let ports: Vec<_> = bound.iter().map(SocketAddr::port).collect();
            let ports = KafkaPorts::advertised(config, listener, &ports);
            if let Some(name) = listener.name {
                let advertised = listener.advertised(bound[0].port());
                tracing::info!(
                    "Kafka listener {name} is on {}, advertised as {advertised}",
                    bound[0]
                );
                names.insert(name, &bound);
                broker
                    .kafka_listeners
                    .insert(name.to_owned(), ports.clone());
            }
            broker.kafka.get_or_insert(ports);
        }
        let mut for_peers = &self.native[0];
        for (listener, socket) in config.listeners_for_native().iter().zip(&self.native) {
            let Some(name) = listener.name else { continue };
            let bound = socket.local_addr()?;
            let advertised = listener.advertised(bound.port());
            tracing::info!("native listener {name} is on {bound}, advertised as {advertised}");
            names.insert(name, &[bound]);
            broker.native_listeners.insert(name.to_owned(), advertised);
            if config.controller_listener() == Some(*listener) {
                for_peers = socket;
            }
        }
        let for_peers = self.peer.as_ref().unwrap_or(for_peers);
        let peer = config.peer_address(for_peers.local_addr()?.port());
        (broker.peer_host, broker.peer_port) = (peer.host().to_owned(), peer.port());
        Ok((broker, names))
    }
}

pub(super) fn bind_http(config: &BrokerConfig) -> Result<TcpListener, StartError> {
    let bound =
        config
            .http_listen
            .resolve()
            .and_then(|address| match config.may_move_http_listen() {
                true => bind_or_move("http.listen", address, TcpListener::bind),
                false => TcpListener::bind(address),
            });
    bound.map_err(listen_error(&config.http_listen))
}

/// This machine's canonical name, found as Kafka finds it: by a reverse lookup of its host name's
/// address. If the host name has none, a wildcard, so that clients are told the address they reached.
pub(super) fn machine_name() -> String {
    let name = dns_lookup::get_hostname().unwrap_or_default();
    match prefer_ipv4(&ListenAddress::new(&*name, 0)).map(|it| it.ip()) {
        Ok(ip) => dns_lookup::lookup_addr(&ip).unwrap_or_else(|_| ip.to_string()),
        Err(error) => {
            tracing::warn!(
                "cannot advertise this machine's name: {error}. Set `advertised.listeners`"
            );
            Ipv4Addr::UNSPECIFIED.to_string()
        }
    }
}

/// Binds one socket for each of a Kafka listener's nodes, on consecutive or free ports.
fn bind_nodes(
    config: &BrokerConfig,
    listener: &Listener<'_>,
    nodes: u16,
) -> Result<Vec<ListeningSocket>, StartError> {
    let first = resolve(listener, config).map_err(listen_error(&listener.address()))?;
    let bind = |node| {
        let mut address = first;
        if first.port() != 0 {
            address.set_port(first.port() + node);
        }
        ListeningSocket::bind(address).map_err(listen_error(&address.into()))
    };
    (0..nodes).map(bind).collect()
}

fn bind_or_move<T>(
    setting: &str,
    mut address: SocketAddr,
    bind: impl Fn(SocketAddr) -> io::Result<T>,
) -> io::Result<T> {
    match bind(address) {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
            tracing::warn!(
                "{address} is in use, so `{setting}` takes a free port; set it to choose one"
            );
            address.set_port(0);
            bind(address)
        }
        bound => bound,
    }
}

/// Hosts that come from `listeners` resolve as in Java.
fn resolve(listener: &Listener<'_>, config: &BrokerConfig) -> io::Result<SocketAddr> {
    if listener.host.is_empty() {
        Ok(SocketAddr::new(all_addresses(), listener.port))
    } else if listener.name.is_some() || config.may_move_listen() {
        prefer_ipv4(&listener.address())
    } else {
        listener.address().resolve()
    }
}

fn prefer_ipv4(address: &ListenAddress) -> io::Result<SocketAddr> {
    let all = (address.host(), address.port()).to_socket_addrs();
    let ipv4 = all.into_iter().flatten().find(SocketAddr::is_ipv4);
    ipv4.map_or_else(|| address.resolve(), Ok)
}

/// The IPv6 wildcard, if the kernel has IPv6 and accepts IPv4 on it too.
fn all_addresses() -> IpAddr {
    match std::fs::read_to_string("/proc/sys/net/ipv6/bindv6only") {
        Ok(only) if only.trim() == "0" => Ipv6Addr::UNSPECIFIED.into(),
        Ok(_) | Err(_) => Ipv4Addr::UNSPECIFIED.into(),
    }
}

pub(super) fn listen_error(
    address: &ListenAddress,
) -> impl FnOnce(io::Error) -> StartError + use<> {
    let address = address.to_string();
    |source| StartError::Listen { address, source }
}

/// The end of the message of [`StartError::Listen`].
pub(super) fn listen_remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => "; stop what listens there, or configure another port",
        io::ErrorKind::AddrNotAvailable => {
            "; configure an address of this machine, and put the one that clients reach in \
             `advertised.host` or `advertised.listeners`"
        }
        io::ErrorKind::PermissionDenied => "; a port below 1024 needs CAP_NET_BIND_SERVICE",
        _ => "",
    }
}
