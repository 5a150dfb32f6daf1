//! Which brokers are measured, and in which protocol.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

/// Bootstrap servers, `HOST:PORT,...`, with an optional scheme that selects the protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Servers {
    Native(String),
    /// `kafka://`: any broker that speaks Kafka's protocol.
    #[cfg(feature = "kafka")]
    Kafka(String),
    /// `nats://`: NATS JetStream.
    #[cfg(feature = "nats")]
    Nats(String),
    /// `redis://`: Redis Streams, on one server.
    #[cfg(feature = "redis")]
    Redis(String),
}

const KAFKA: &str = "kafka://";

/// The optional protocols and their build requirements.
const PROTOCOLS: [(&str, &str); 3] = [
    ("kafka", ", which needs gcc and make"),
    ("nats", ""),
    ("redis", ""),
];

impl FromStr for Servers {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (scheme, list) = match text.split_once("://") {
            Some((scheme, list)) => (Some(scheme), list),
            None => (None, text),
        };
        if list.is_empty() {
            return Err(format!("`{text}` names no broker: HOST:PORT,... is needed"));
        }
        let scheme = match scheme {
            None => return Ok(Self::Native(list.to_owned())),
            #[cfg(feature = "kafka")]
            Some("kafka") => return Ok(Self::Kafka(list.to_owned())),
            #[cfg(feature = "nats")]
            Some("nats") => return Ok(Self::Nats(list.to_owned())),
            #[cfg(feature = "redis")]
            Some("redis") => return Ok(Self::Redis(list.to_owned())),
            Some(other) => other,
        };
        Err(match PROTOCOLS.iter().find(|(name, _)| *name == scheme) {
            Some((name, needs)) => format!(
                "`{text}`: this corelog-bench was built without a client for it; build it with `--features \
                 {name}`{needs}"
            ),
            None => format!(
                "`{scheme}://` is no protocol of this bench: HOST:PORT,... speaks Corelog's own, {KAFKA} Kafka's, \
                 nats:// that of NATS JetStream, redis:// that of Redis"
            ),
        })
    }
}

impl Servers {
    /// For `bootstrap.servers`.
    pub fn list(&self) -> &str {
        match self {
            Self::Native(list) => list,
            #[cfg(feature = "kafka")]
            Self::Kafka(list) => list,
            #[cfg(feature = "nats")]
            Self::Nats(list) => list,
            #[cfg(feature = "redis")]
            Self::Redis(list) => list,
        }
    }

    /// All have a loopback address.
    pub fn are_local(&self) -> bool {
        self.list().split(',').all(|server| {
            let address = server.parse::<SocketAddr>();
            server.starts_with("localhost:") || address.is_ok_and(|it| it.ip().is_loopback())
        })
    }

    /// They speak Corelog's own protocol.
    pub fn are_native(&self) -> bool {
        matches!(self, Self::Native(_))
    }

    /// They speak Kafka's protocol.
    pub fn are_kafka(&self) -> bool {
        !self.are_native() && self.plain_streams().is_none()
    }

    /// The system's name, if it always acknowledges records and has no compression.
    pub fn plain_streams(&self) -> Option<&'static str> {
        match self {
            Self::Native(_) => None,
            #[cfg(feature = "kafka")]
            Self::Kafka(_) => None,
            #[cfg(feature = "nats")]
            Self::Nats(_) => Some("NATS JetStream"),
            #[cfg(feature = "redis")]
            Self::Redis(_) => Some("Redis"),
        }
    }
}

impl fmt::Display for Servers {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = match self {
            Self::Native(_) => "",
            #[cfg(feature = "kafka")]
            Self::Kafka(_) => KAFKA,
            #[cfg(feature = "nats")]
            Self::Nats(_) => "nats://",
            #[cfg(feature = "redis")]
            Self::Redis(_) => "redis://",
        };
        write!(out, "{scheme}{}", self.list())
    }
}

/// What a broker is measured against.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Against {
    /// The embedded broker's port for Kafka's clients.
    OwnKafkaPort,
    Servers(Servers),
}

impl FromStr for Against {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "kafka" {
            // Refused where librdkafka is not built in.
            own_kafka_port("127.0.0.1:0")?;
            return Ok(Self::OwnKafkaPort);
        }
        text.parse().map(Self::Servers)
    }
}

/// The embedded broker's port for Kafka's clients.
pub fn own_kafka_port(address: &str) -> Result<Servers, String> {
    format!("{KAFKA}{address}").parse()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_protocol_stands_before_the_brokers() {
        assert_eq!("a:1,b:2".parse(), Ok(Servers::Native("a:1,b:2".to_owned())));
        let reported = |text: &str| text.parse::<Servers>().map(|it| it.to_string());
        assert!(
            reported("http://a:1").is_err_and(|error| error.contains("`http://` is no protocol"))
        );
        assert!(reported("").is_err());
        for (protocol, is_in) in [
            ("kafka", cfg!(feature = "kafka")),
            ("nats", cfg!(feature = "nats")),
            ("redis", cfg!(feature = "redis")),
        ] {
            let text = format!("{protocol}://a:1");
            match reported(&text) {
                Ok(shown) => assert!(is_in && shown == text),
                Err(error) => {
                    let cure = format!("--features {protocol}");
                    assert!(!is_in && error.contains(&cure), "{error}");
                }
            }
        }
    }
}
