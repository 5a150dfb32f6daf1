//! Finds and opens the object stores that the arguments, or the cluster, name.

use std::fs;

use anyhow::{Context, bail};
use corelog_backup::ClusterStore;
use corelog_cli_core::remote::explained;
use corelog_client::{Admin, RemoteLogs};
use corelog_objects::{ObjectStore, StoreConfig, StoreUrl};
use corelog_protocol::properties;
use corelog_remote::ClusterPrefix;

use super::arguments::{LogsArguments, StoreArguments};
use crate::admin;
use crate::args::{Global, UsageError};

/// The options of the command line and its file. They hold secrets, so there is no `Debug`.
pub(super) struct Options(Vec<(String, String)>);

/// One cluster in a store.
pub(super) struct Location {
    /// The store, without the cluster.
    pub(super) root: StoreUrl,
    pub(super) url: String,
    pub(super) store: ClusterStore,
}

pub(super) enum Found {
    Cluster(Location),
    /// The URL names a store, which has the clusters of these URLs.
    Clusters(Vec<String>),
}

/// The cluster that the command is connected to.
pub(super) struct Running {
    pub(super) admin: Admin,
    pub(super) logs: RemoteLogs,
}

impl Options {
    pub(super) fn load(arguments: &StoreArguments) -> anyhow::Result<Self> {
        let split = |text: &str| {
            let (name, value) = text.split_once('=')?;
            Some((name.trim().to_ascii_lowercase(), value.trim().to_owned()))
        };
        let mut options = Vec::new();
        if let Some(path) = &arguments.file {
            let file = path.display();
            let bytes = fs::read(path).with_context(|| format!("cannot read {file}"))?;
            let text = properties::decode(&bytes);
            let lines = (1..).zip(text.lines().map(str::trim));
            for (number, line) in lines.filter(|(_, it)| !it.is_empty() && !it.starts_with('#')) {
                let wrong = || UsageError(format!("line {number} of {file} is not NAME=VALUE"));
                options.push(split(line).ok_or_else(wrong)?);
            }
        }
        for option in &arguments.options {
            let wrong = || UsageError("--store-option takes NAME=VALUE".to_owned());
            let (name, value) = split(option).ok_or_else(wrong)?;
            if StoreConfig::is_secret(&name, &value) {
                bail!(UsageError(
                    "--store-option takes no credentials, because other users can read a command \
                     line: put them into the file of --store-config"
                        .to_owned()
                ));
            }
            options.push((name, value));
        }
        Ok(Self(options))
    }

    /// A folder takes no options: they are for the other store of a restore.
    pub(super) fn config(&self, url: &StoreUrl) -> anyhow::Result<StoreConfig> {
        let options = self.0.iter().filter(|_| url.folder().is_none()).cloned();
        StoreConfig::new(url.clone(), options).map_err(|it| UsageError(it.to_string()).into())
    }

    fn locate(&self, root: StoreUrl, cluster: ClusterPrefix) -> anyhow::Result<Location> {
        Ok(Location {
            url: url_of(&root, &cluster),
            store: ClusterStore::new(ObjectStore::new(self.config(&root)?), cluster),
            root,
        })
    }

    /// What an operator's `url` names.
    pub(super) async fn find(&self, url: &str) -> anyhow::Result<Found> {
        let url = parse_url(url)?;
        if let Some((root, name)) = url.split_last()
            && let Some(cluster) = ClusterPrefix::parse(name)
        {
            let location = self.locate(root, cluster)?;
            if location.store.exists().await.map_err(explained)? {
                return Ok(Found::Cluster(location));
            }
        }
        let store = ObjectStore::new(self.config(&url)?);
        let clusters = ClusterStore::find(&store).await.map_err(explained)?;
        if clusters.is_empty() {
            bail!(
                "{url} holds nothing of a Corelog cluster: `corelog remote list URL` shows the \
                 clusters in the object store of a `remote.log.storage.url`"
            );
        }
        Ok(Found::Clusters(
            clusters.iter().map(|it| url_of(&url, it)).collect(),
        ))
    }
}

impl Found {
    pub(super) fn cluster(self) -> anyhow::Result<Location> {
        match self {
            Self::Cluster(location) => Ok(location),
            Self::Clusters(urls) => bail!(UsageError(format!(
                "the URL names a whole store: name one of its clusters, {}",
                urls.join(" or ")
            ))),
        }
    }
}

impl Running {
    pub(super) async fn connect(global: &Global) -> anyhow::Result<Self> {
        let admin = admin::connect(global).await?;
        let logs = admin.describe_remote_logs(&[]).await?;
        Ok(Self { admin, logs })
    }

    pub(super) fn store_url(&self) -> anyhow::Result<StoreUrl> {
        let url = self.logs.store_url.as_deref().context(
            "the cluster reports no store: start its brokers with `remote.log.storage.url`, and \
             give this user DescribeConfigs on the cluster",
        )?;
        Ok(url.parse()?)
    }
}

/// What `list` or `verify` is to read, and the cluster if no URL was given.
pub(super) async fn find(
    arguments: &LogsArguments,
    global: &Global,
) -> anyhow::Result<(Found, Option<Running>)> {
    let options = Options::load(&arguments.store)?;
    if let Some(url) = &arguments.url {
        return Ok((options.find(url).await?, None));
    }
    let running = Running::connect(global).await?;
    let cluster = ClusterPrefix::new(&running.logs.cluster_id);
    let location = options.locate(running.store_url()?, cluster)?;
    Ok((Found::Cluster(location), Some(running)))
}

pub(super) fn parse_url(url: &str) -> anyhow::Result<StoreUrl> {
    url.parse::<StoreUrl>()
        .map_err(|it| UsageError(it.to_string()).into())
}

fn url_of(root: &StoreUrl, cluster: &ClusterPrefix) -> String {
    let root = root.to_string();
    format!(
        "{}/{}",
        root.strip_suffix('/').unwrap_or(&root),
        cluster.as_str()
    )
}
