//! A script's connection to a Kafka listener, and the way from there to the native port.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use clap::Args;
use corelog_client::{
    Admin, ClientConfig, ConnectionError, ErrorCode, KafkaConnection, KafkaConnector, KafkaResponse,
};
use corelog_collections::DynSort;
use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::kafka::messages::describe_configs::DescribeConfigsResource;
use corelog_protocol::kafka::messages::metadata::MetadataRequestTopic;
use corelog_protocol::kafka::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, MetadataRequest, MetadataResponse,
};
use regex::Regex;
use tokio::time::{sleep, timeout};

use crate::args::Setting;
use crate::bootstrap::{NATIVE_PORT, SERVERS};
use crate::output;

pub(super) const RETRY_BACKOFF: Duration = Duration::from_millis(250);
pub(super) const API_TIMEOUT: &str = "default.api.timeout.ms";
/// `ConfigResource.Type` of a topic.
const TOPIC: i8 = 2;
/// `ConfigSource.DEFAULT_CONFIG`.
const DEFAULT_CONFIG: i8 = 5;

#[derive(Debug, Args)]
pub(super) struct Bootstrap {
    /// The brokers' Kafka listeners, separated by commas.
    #[arg(long, short, alias = "broker-list", value_name = "HOST:PORT")]
    pub(super) bootstrap_server: Option<String>,
    /// A file of client properties, such as those of TLS and SASL.
    #[arg(long, short, aliases = ["producer.config", "consumer.config"], value_name = "FILE")]
    pub(super) command_config: Option<PathBuf>,
}

impl Bootstrap {
    /// The file's connection settings and those in `also`, overridden by `properties`.
    pub(super) fn config(
        &self,
        also: &[&str],
        properties: &[Setting],
    ) -> anyhow::Result<ClientConfig> {
        let mut config = ClientConfig::new();
        if let Some(path) = &self.command_config {
            // The file may be a pipe, which can be read only once.
            let file = ClientConfig::from_file(path)?;
            config = file.checked_connections(path)?;
            for (name, value) in file.iter().filter(|(name, _)| also.contains(name)) {
                config = config.set(name, value);
            }
        }
        for Setting { name, value } in properties {
            config = config.set(name, value);
        }
        let servers = self.bootstrap_server.as_deref().or(config.get(SERVERS));
        let servers = with_hosts(servers.context("--bootstrap-server must be specified")?);
        Ok(config.set(SERVERS, servers))
    }

    pub(super) async fn open(&self) -> anyhow::Result<Session> {
        Session::open(self.config(&[API_TIMEOUT], &[])?).await
    }
}

/// Java's client passes over a listener's name before `://`, and takes no host for this machine.
fn with_hosts(servers: &str) -> String {
    let servers = servers.split(',').map(|server| {
        let address = server.split_once("://").map_or(server, |it| it.1).trim();
        match address.rsplit_once(':') {
            Some(("", port)) => format!("localhost:{port}"),
            _ => address.to_owned(),
        }
    });
    Vec::from_iter(servers).join(",")
}

pub(super) struct Session {
    pub(super) connector: KafkaConnector,
    pub(super) connection: KafkaConnection,
    /// A Metadata response without topics, from the time of connecting.
    cluster: KafkaResponse,
    config: ClientConfig,
}

impl Session {
    /// Tries the servers in turn for `default.api.timeout.ms`. Compose files rely on this to wait
    /// for a broker.
    pub(super) async fn open(config: ClientConfig) -> anyhow::Result<Self> {
        Self::open_with(config, true).await
    }

    /// Tries each server once.
    pub(super) async fn open_at_once(config: ClientConfig) -> anyhow::Result<Self> {
        Self::open_with(config, false).await
    }

    async fn open_with(config: ClientConfig, retries: bool) -> anyhow::Result<Self> {
        let connector = KafkaConnector::new(&admin_config(&config))?;
        let mut last = None;
        let opened = timeout(connector.api_timeout(), async {
            loop {
                match connect_to_any(&connector).await {
                    Err(error) if retries && error.is_retriable() => {
                        if last.is_none() {
                            output::print_stderr(format_args!(
                                "corelog: waiting for a broker: {error}"
                            ));
                        }
                        last = Some(error);
                    }
                    done => return done,
                }
                sleep(RETRY_BACKOFF).await;
            }
        });
        let Ok(opened) = opened.await else {
            let cause = last.map_or("no broker responded".to_owned(), |it| it.to_string());
            let cause = anyhow!(
                "{cause}; check --bootstrap-server, and `security.protocol` in --command-config"
            );
            return Err(cause.context("Timed out waiting for a node assignment"));
        };
        let (connection, cluster) = opened?;
        Ok(Self {
            connector,
            connection,
            cluster,
            config,
        })
    }

    pub(super) fn cluster(&self) -> Result<MetadataResponse<'_>, ConnectionError> {
        self.cluster.decode()
    }

    /// The sorted names of the topics that match.
    pub(super) async fn topics(
        &mut self,
        pattern: &Regex,
        with_internal: bool,
    ) -> anyhow::Result<Vec<String>> {
        let response = metadata(&mut self.connection, None).await?;
        let topics = response
            .decode::<MetadataResponse<'_>>()?
            .topics
            .into_iter();
        let names = topics
            .filter(|it| with_internal || !it.is_internal)
            .filter_map(|it| it.name);
        let mut names = Vec::from_iter(names.filter(|it| pattern.is_match(it)).map(str::to_owned));
        names.dyn_sort();
        Ok(names)
    }

    /// Whether the topic exists yet. With `auto.create.topics.enable`, asking creates it.
    pub(super) async fn request_topic(&mut self, name: &str) -> anyhow::Result<bool> {
        let topic = MetadataRequestTopic {
            name: Some(name),
            ..Default::default()
        };
        let response = metadata(&mut self.connection, Some(vec![topic])).await?;
        for topic in response.decode::<MetadataResponse<'_>>()?.topics {
            if ErrorCode::from_code(topic.error_code).is_some_and(ErrorCode::is_retriable) {
                return Ok(false);
            }
            check(topic.error_code, None).with_context(|| format!("topic {name}"))?;
        }
        Ok(true)
    }

    /// The topic's settings that are not defaults, as sorted `name=value`.
    pub(super) async fn overrides(&mut self, topic: &str) -> anyhow::Result<Vec<String>> {
        let request = DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: TOPIC,
                resource_name: topic,
                configuration_keys: None,
            }],
            ..Default::default()
        };
        let response = self
            .connection
            .call(KafkaApi::DescribeConfigs, 4, &request)
            .await?;
        let mut overrides = Vec::new();
        for result in response.decode::<DescribeConfigsResponse<'_>>()?.results {
            check(result.error_code, result.error_message)?;
            let set = result
                .configs
                .iter()
                .filter(|it| it.config_source != DEFAULT_CONFIG);
            overrides.extend(set.map(|it| format!("{}={}", it.name, it.value.unwrap_or("null"))));
        }
        overrides.dyn_sort();
        Ok(overrides)
    }

    /// Connects to the same cluster's native port, and returns the settings for more clients.
    pub(super) async fn into_native(mut self) -> anyhow::Result<(Admin, ClientConfig)> {
        let kafka = self.connection.address().to_owned();
        // ACLs may hide the broker's settings.
        let native = self.connection.native_address().await?.unwrap_or_else(|| {
            let host = kafka.rsplit_once(':').map_or(&*kafka, |it| it.0);
            format!("{host}:{NATIVE_PORT}")
        });
        let config = self.config.clone().set(SERVERS, &native);
        // The native port advertises a host for other brokers, such as the one in
        // `controller.quorum.voters`. Kafka's tools work without resolving that.
        let config = config.set("prefer.bootstrap.address", true);
        let admin = Admin::new(&admin_config(&config)).await.with_context(|| {
            format!(
                "this script also needs the broker's native port {native}, which has the security \
                 settings of the inter-broker listener: use the address and settings of that listener"
            )
        })?;
        ensure!(
            self.cluster()?.cluster_id == Some(&admin.describe_cluster().await?.cluster_id),
            "{native} belongs to another cluster than {kafka}: use `corelog` with the address of \
             the broker's setting `listen`"
        );
        Ok((admin, config))
    }
}

fn admin_config(config: &ClientConfig) -> ClientConfig {
    match config.get(API_TIMEOUT) {
        Some(timeout) => config.of_connections().set(API_TIMEOUT, timeout),
        None => config.of_connections(),
    }
}

async fn connect_to_any(
    connector: &KafkaConnector,
) -> Result<(KafkaConnection, KafkaResponse), ConnectionError> {
    let connect = async |server: &str| -> Result<_, ConnectionError> {
        let mut connection = connector.connect(server).await?;
        let cluster = metadata(&mut connection, Some(Vec::new())).await?;
        Ok((connection, cluster))
    };
    let (last, others) = connector
        .servers()
        .split_last()
        .expect("the settings require a server");
    for server in others {
        match connect(server).await {
            Err(error) if error.is_retriable() => {}
            done => return done,
        }
    }
    connect(last).await
}

async fn metadata(
    connection: &mut KafkaConnection,
    topics: Option<Vec<MetadataRequestTopic<'_>>>,
) -> Result<KafkaResponse, ConnectionError> {
    let request = MetadataRequest {
        topics,
        ..Default::default()
    };
    connection.call(KafkaApi::Metadata, 12, &request).await
}

/// An error code in a response.
#[derive(Debug)]
struct BrokerError {
    message: String,
    is_retriable: bool,
}

impl fmt::Display for BrokerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// Turns an error code of a response into an error with the broker's message.
pub(super) fn check(code: i16, message: Option<&str>) -> anyhow::Result<()> {
    let known = ErrorCode::from_code(code);
    if known == Some(ErrorCode::None) {
        return Ok(());
    }
    let message = message.or(known.map(ErrorCode::message));
    bail!(BrokerError {
        message: message.map_or_else(
            || format!("the broker responded with the error code {code}"),
            str::to_owned
        ),
        is_retriable: known.is_some_and(ErrorCode::is_retriable),
    })
}

pub(super) fn is_retriable(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<BrokerError>()
        .is_some_and(|it| it.is_retriable)
        || error
            .downcast_ref()
            .is_some_and(ConnectionError::is_retriable)
}

/// A regular expression that must match a whole name, as Java's do.
pub(super) fn whole_match(pattern: &str) -> anyhow::Result<Regex> {
    Regex::new(&format!("^(?:{pattern})$")).map_err(|_| anyhow!("{pattern} is an invalid regex."))
}

#[cfg(test)]
mod tests {
    use super::with_hosts;

    #[test]
    fn addresses_are_read_as_javas_client_reads_them() {
        assert_eq!(
            with_hosts("INSIDE://a:1, :2,[::1]:3"),
            "a:1,localhost:2,[::1]:3"
        );
    }
}
