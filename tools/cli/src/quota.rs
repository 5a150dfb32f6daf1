//! `corelog quota`: limits the throughput of users and client ids.

use std::process::ExitCode;

use anyhow::ensure;
use clap::{Args, Subcommand};
use corelog_client::Admin;
use corelog_client::security::{QuotaDescription, QuotaEntity, QuotaKey, QuotaName, QuotaValue};
use corelog_config::ByteSize;
use serde_json::{Map, Value, json};

use crate::admin::{connect, watched};
use crate::args::{Format, Global};
use crate::table::Table;
use crate::{output, user};

#[derive(Debug, Subcommand)]
pub(crate) enum QuotaCommand {
    /// Set quotas of a user, a client id, or a pair of both. They apply on each broker separately.
    ///
    /// Example: corelog quota set --user alice producer_byte_rate=10MiB
    Set {
        #[command(flatten)]
        entity: EntityArguments,
        /// producer_byte_rate or consumer_byte_rate, in bytes per second.
        #[arg(required = true, value_name = "QUOTA=VALUE", value_parser = assignment)]
        values: Vec<(QuotaKey, f64)>,
    },
    /// Remove quotas.
    Remove {
        #[command(flatten)]
        entity: EntityArguments,
        /// Which ones [default: all].
        #[arg(value_name = "QUOTA")]
        keys: Vec<QuotaKey>,
    },
    /// List all quotas.
    List,
}

#[derive(Debug, Args)]
#[group(required = true)]
pub(crate) struct EntityArguments {
    /// The user's name.
    #[arg(long, value_name = "NAME", value_parser = user::name)]
    user: Option<String>,
    /// Each user without a quota of its own.
    #[arg(long, conflicts_with = "user")]
    default_user: bool,
    /// The clients' `client.id`.
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// Each client id without a quota of its own.
    #[arg(long, conflicts_with = "client_id")]
    default_client_id: bool,
}

impl EntityArguments {
    fn entity(&self) -> QuotaEntity {
        let part = |name: &Option<String>, is_default: bool| {
            (name.is_some() || is_default).then(|| QuotaName::new(name.as_deref()))
        };
        let mut entity = QuotaEntity::default();
        entity.user = part(&self.user, self.default_user);
        entity.client_id = part(&self.client_id, self.default_client_id);
        entity
    }
}

fn assignment(text: &str) -> Result<(QuotaKey, f64), String> {
    let (key, value) = text.split_once('=').ok_or("expected QUOTA=VALUE")?;
    let key = key.parse::<QuotaKey>().map_err(|it| it.to_string())?;
    let value = match key {
        QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => {
            let bytes = ByteSize::parse(value.strip_suffix("/s").unwrap_or(value));
            bytes.ok_or("expected bytes per second, as in 1048576 or 10MiB")? as f64
        }
        _ => value.parse().map_err(|_| "expected a number")?,
    };
    Ok((key, value))
}

pub(crate) async fn run(command: &QuotaCommand, global: &Global) -> anyhow::Result<ExitCode> {
    let admin = connect(global).await?;
    watched(execute(command, &admin, global.format)).await?;
    Ok(ExitCode::SUCCESS)
}

async fn execute(command: &QuotaCommand, admin: &Admin, format: Format) -> anyhow::Result<()> {
    match command {
        QuotaCommand::Set { entity, values } => {
            let entity = entity.entity();
            let changes: Vec<_> = values.iter().map(|&(key, it)| (key, Some(it))).collect();
            admin.alter_quotas(&entity, &changes).await?;
            let describe =
                |&(key, it)| QuotaDescription::new(entity.clone(), key, QuotaValue::new(it));
            print(
                format,
                None,
                &values.iter().map(describe).collect::<Vec<_>>(),
            )
        }
        QuotaCommand::Remove { entity, keys } => {
            let entity = entity.entity();
            let mut quotas = admin.describe_quotas().await?;
            quotas.retain(|it| it.entity == entity && (keys.is_empty() || keys.contains(&it.key)));
            ensure!(
                !quotas.is_empty(),
                "{entity} has no such quota: see `corelog quota list`"
            );
            let changes: Vec<_> = quotas.iter().map(|it| (it.key, None)).collect();
            admin.alter_quotas(&entity, &changes).await?;
            print(format, Some("removed:"), &quotas)
        }
        QuotaCommand::List => print(format, None, &admin.describe_quotas().await?),
    }
}

fn print(format: Format, title: Option<&str>, quotas: &[QuotaDescription]) -> anyhow::Result<()> {
    output::print(
        format,
        &quotas.iter().map(to_json).collect::<Value>(),
        |out| {
            if let Some(title) = title {
                writeln!(out, "{title}")?;
            }
            let mut table = Table::new(&["FOR", "QUOTA", "VALUE"]);
            for quota in quotas {
                let note = if quota.key.is_enforced() {
                    ""
                } else {
                    " (not enforced)"
                };
                table.row([
                    quota.entity.to_string(),
                    quota.key.to_string(),
                    format!("{}{note}", quota.value.get()),
                ]);
            }
            table.write(out, "")
        },
    )
}

/// As in Kafka, the entity maps each of its types to a name, or to null for the default.
fn to_json(quota: &QuotaDescription) -> Value {
    let parts = quota.entity.parts();
    let entity: Map<_, _> = parts
        .map(|(kind, it)| (kind.to_owned(), json!(it.name())))
        .collect();
    json!({
        "entity": entity,
        "quota": quota.key.name(),
        "value": quota.value.get(),
        "enforced": quota.key.is_enforced(),
    })
}
