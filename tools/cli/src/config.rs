//! `corelog config`: describes and alters the settings of topics, brokers and groups.

mod group;
mod owner;

use std::io;
use std::process::ExitCode;

use anyhow::bail;
use corelog_client::{
    Admin, AdminError, ConfigChange, ConfigDescription, ConfigResource, ConfigSource, ConfigType,
    ErrorCode,
};
use serde::Serialize;

use self::owner::Owner;
use crate::admin::connect;
use crate::args::{ConfigCommand, Format, Global};
use crate::existing;
use crate::output::{self, TextWriter};
use crate::table::Table;
use crate::topic::{MIN_IN_SYNC, source_name, warn_if_all_are_needed};

pub(crate) async fn run(command: &ConfigCommand, global: &Global) -> anyhow::Result<ExitCode> {
    let admin = connect(global).await?;
    existing::explained(&admin, carry_out(command, &admin, global.format)).await
}

async fn carry_out(
    command: &ConfigCommand,
    admin: &Admin,
    format: Format,
) -> anyhow::Result<ExitCode> {
    match command {
        ConfigCommand::Describe {
            owner,
            all,
            verbose,
        } => describe(admin, owner.into(), *all, *verbose, format).await?,
        ConfigCommand::Get { owner, names } => get(admin, owner.into(), names, format).await?,
        ConfigCommand::Set { owner, settings } => {
            for setting in settings
                .iter()
                .filter(|it| it.name == corelog_config::PAUSED_UNTIL)
            {
                // The broker judges the value.
                let _ = crate::moment::with_warning(&setting.value);
            }
            let changes = settings.iter().map(|setting| ConfigChange {
                name: setting.name.clone(),
                value: Some(setting.value.clone()),
            });
            alter(admin, owner.into(), changes.collect(), format).await?;
        }
        ConfigCommand::Unset { owner, names } => {
            if owner.broker.is_some() || owner.cluster {
                check_dynamic(admin, names).await?;
            }
            let changes = names.iter().map(|name| ConfigChange {
                name: name.clone(),
                value: None,
            });
            alter(admin, owner.into(), changes.collect(), format).await?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

#[derive(Serialize)]
pub(crate) struct Setting {
    name: String,
    value: String,
    source: &'static str,
    /// Refines the source `broker` in text. JSON keeps the protocol's three sources.
    #[serde(skip)]
    is_cluster_wide: bool,
    default: String,
    #[serde(rename = "type")]
    value_type: &'static str,
    read_only: bool,
    documentation: String,
}

async fn describe(
    admin: &Admin,
    owner: Owner<'_>,
    all: bool,
    verbose: bool,
    format: Format,
) -> anyhow::Result<()> {
    let mut settings = owner.settings(admin).await?;
    settings.retain(|setting| all || setting.source != ConfigSource::Default);
    let cluster_wide = match owner {
        Owner::Topic(_) | Owner::Group(_) => Vec::new(),
        // An older broker cannot list them.
        Owner::Broker(_) => Owner::Cluster.settings(admin).await.unwrap_or_default(),
        Owner::Cluster => settings.clone(),
    };
    let settings = Vec::from_iter(settings.into_iter().map(|setting| {
        Setting {
            is_cluster_wide: cluster_wide
                .iter()
                .any(|it| it.name == setting.name && it.value == setting.value),
            ..Setting::of(owner, setting)
        }
    }));
    output::print(format, &settings, |out| {
        if settings.is_empty() && owner == Owner::Cluster {
            writeln!(out, "nothing is set for the cluster")
        } else if settings.is_empty() {
            writeln!(
                out,
                "{owner}: every setting has its default, --all shows them"
            )
        } else if verbose {
            settings.iter().try_for_each(|setting| setting.explain(out))
        } else {
            tabulate(&settings, out)
        }
    })
}

async fn get(
    admin: &Admin,
    owner: Owner<'_>,
    names: &[String],
    format: Format,
) -> anyhow::Result<()> {
    let all = owner.settings(admin).await?;
    let mut settings = Vec::new();
    for name in names {
        let setting = match owner.find(&all, name) {
            Ok(listed) => listed.clone(),
            Err(unknown) => owner.unlisted(admin, name).await?.ok_or(unknown)?,
        };
        settings.push(Setting::of(owner, setting));
    }
    output::print(format, &settings, |out| {
        settings
            .iter()
            .try_for_each(|setting| writeln!(out, "{}", setting.value))
    })
}

fn tabulate(settings: &[Setting], out: &mut TextWriter) -> io::Result<()> {
    let mut table = Table::new(&["CONFIG", "VALUE", "SOURCE", "DEFAULT", "TYPE"]);
    for setting in settings {
        table.row([
            setting.name.clone(),
            shown(&setting.value).to_owned(),
            setting.shown_source().to_owned(),
            shown(&setting.default).to_owned(),
            setting.value_type.to_owned(),
        ]);
    }
    table.write(out, "")
}

impl Setting {
    fn of(owner: Owner<'_>, setting: ConfigDescription) -> Self {
        // The protocol has one source for what a topic or a group sets itself.
        let source = match (owner, setting.source) {
            (Owner::Group(_), ConfigSource::Topic) => "group",
            (_, source) => source_name(source),
        };
        Self {
            source,
            ..setting.into()
        }
    }

    fn shown_source(&self) -> &'static str {
        match self.is_cluster_wide {
            true => "cluster",
            false => self.source,
        }
    }

    /// On lines of its own, since an explanation is longer than a column.
    fn explain(&self, out: &mut TextWriter) -> io::Result<()> {
        writeln!(
            out,
            "{} = {}  ({}; {}, by default {})",
            self.name,
            shown(&self.value),
            self.shown_source(),
            self.value_type,
            shown(&self.default)
        )?;
        writeln!(out, "    {}", self.documentation)
    }
}

/// An empty value would look like a missing one.
fn shown(value: &str) -> &str {
    if value.is_empty() { "not set" } else { value }
}

impl From<ConfigDescription> for Setting {
    fn from(setting: ConfigDescription) -> Self {
        Self {
            name: setting.name,
            value: setting.value,
            source: source_name(setting.source),
            is_cluster_wide: false,
            default: setting.default_value,
            value_type: match setting.value_type {
                ConfigType::Boolean => "boolean",
                ConfigType::Text => "text",
                ConfigType::List => "list",
                ConfigType::Short => "short",
                ConfigType::Int => "int",
                ConfigType::Long => "long",
                ConfigType::Double => "double",
            },
            read_only: setting.read_only,
            documentation: setting.documentation,
        }
    }
}

/// The controller unsets any name without an error, so a misspelt one would look like a success.
async fn check_dynamic(admin: &Admin, names: &[String]) -> anyhow::Result<()> {
    // Any broker describes this resource, which matters when the others are at a connection limit.
    let resource = ConfigResource {
        keys: Some(names.to_vec()),
        ..ConfigResource::cluster_defaults()
    };
    match admin.describe_configs(&[resource]).await?.remove(0) {
        Err(AdminError::Broker {
            code: ErrorCode::InvalidConfig,
            message,
            ..
        }) => bail!(message),
        // An older broker cannot check the names, but can unset them.
        _ => Ok(()),
    }
}

async fn alter(
    admin: &Admin,
    owner: Owner<'_>,
    changes: Vec<ConfigChange>,
    format: Format,
) -> anyhow::Result<()> {
    match owner {
        Owner::Topic(topic) => alter_topic(admin, topic, &changes).await?,
        Owner::Group(name) => group::alter(admin, name, &changes).await?,
        Owner::Broker(id) => admin.alter_broker_configs(Some(id), &changes).await?,
        Owner::Cluster => admin.alter_broker_configs(None, &changes).await?,
    }
    let altered = serde_json::json!({ "name": owner.to_string(), "changes": changes.len() });
    output::print(format, &altered, |out| writeln!(out, "altered {owner}"))
}

async fn alter_topic(
    admin: &Admin,
    topic: &str,
    changes: &[ConfigChange],
) -> Result<(), AdminError> {
    let minimum = changes.iter().find(|it| it.name == MIN_IN_SYNC);
    if let Some(minimum) = minimum.and_then(|it| it.value.as_ref()?.parse::<usize>().ok()) {
        let listed = admin.list_partitions(&[topic]).await?;
        let partitions = listed.iter().flatten().flatten();
        if let Some(replicas) = partitions.map(|it| it.replicas.len()).min() {
            warn_if_all_are_needed(topic, minimum, replicas);
        }
    }
    admin.alter_topic_configs(topic, changes).await
}
