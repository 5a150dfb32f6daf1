//! The flags for the settings of producers, consumers and topics.

use std::path::PathBuf;

use corelog_bench_load::client::settings::ClientSettings;
use corelog_bench_load::servers::{Against, Servers};
use corelog_client::ClientConfig;
use corelog_testbed::duration::seconds;

use super::Args;

#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Settings of clients and topics")]
pub(crate) struct ClientArgs {
    /// A setting of the producers, by Java's or librdkafka's name. Can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = property, conflicts_with_all = ["verify", "transactions"])]
    pub(crate) producer_property: Vec<(String, String)>,

    /// A setting of the consumers. Can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = property, conflicts_with_all = ["verify", "transactions", "probe"])]
    pub(crate) consumer_property: Vec<(String, String)>,

    /// A setting of the topics created. Can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = property, conflicts_with_all = ["verify", "transactions"])]
    pub(crate) topic_config: Vec<(String, String)>,

    /// A Kafka driver file of the OpenMessaging Benchmark; flags replace its settings. Without
    /// --brokers, --against, --cores or --secure, its bootstrap.servers are measured
    #[arg(long, value_name = "FILE.yaml", conflicts_with_all = ["verify", "transactions", "probe"])]
    pub(crate) driver: Option<PathBuf>,

    /// Fail when none of --brokers, or of --against, has responded for this long. Default: 10; no
    /// limit with --verify and --probe
    #[arg(long, value_name = "SECONDS", value_parser = seconds::<1, 86_400>)]
    pub(crate) broker_timeout: Option<u64>,

    /// What the flags and files add up to, without the settings that have a flag of their own.
    #[arg(skip)]
    pub(crate) settings: ClientSettings,

    /// The driver file's brokers, if they are measured, and its TLS and SASL settings for them.
    #[arg(skip)]
    pub(crate) driver_security: Option<(Servers, ClientConfig)>,
}

impl Args {
    /// Those of `--brokers` and `--against`.
    pub(crate) fn external_servers(&self) -> Vec<Servers> {
        let mut servers = Vec::from_iter(self.brokers.clone());
        if let Some(Against::Servers(against)) = &self.against {
            servers.push(against.clone());
        }
        servers
    }
}

fn property(text: &str) -> Result<(String, String), String> {
    match text
        .split_once('=')
        .map(|(name, value)| (name.trim(), value.trim()))
    {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("expected NAME=VALUE".to_owned()),
    }
}
