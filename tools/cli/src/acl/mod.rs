//! `corelog acl`: manages ACLs and the ACL mode.

pub(crate) mod arguments;
mod explain;
mod missing;

use std::process::ExitCode;

use anyhow::bail;
use corelog_client::Admin;
use corelog_client::security::AclListing;
use corelog_collections::DynSort;
use corelog_security::{Acl, AclFilter, AclMode, CLUSTER_NAME, Principal, ResourceType};
use serde_json::{Value, json};

use self::arguments::{AclArguments, AclCommand, check_effective};
use crate::admin::{connect, watched};
use crate::args::{Format, Global};
use crate::output;
use crate::table::Table;

pub(crate) async fn run(command: &AclCommand, global: &Global) -> anyhow::Result<ExitCode> {
    match command {
        AclCommand::Add(arguments) => watched(add(arguments, global)).await,
        AclCommand::Remove(arguments) => watched(remove(arguments, global)).await,
        AclCommand::List { principal } => watched(list(principal.as_ref(), global)).await,
        AclCommand::Mode { mode } => watched(show_or_set_mode(*mode, global)).await,
        AclCommand::Explain(question) => watched(explain::run(question, global)).await,
        AclCommand::Missing { files } => missing::run(files, global.format),
    }?;
    Ok(ExitCode::SUCCESS)
}

async fn add(arguments: &AclArguments, global: &Global) -> anyhow::Result<()> {
    let acls = arguments.acls()?;
    acls.iter().try_for_each(check_effective)?;
    let admin = connect(global).await?;
    admin.create_acls(&acls).await?;
    // The ACLs are added even if this client may not describe them.
    if let Ok(settings) = settings(&admin).await {
        warn_unless_enforced(settings.mode, global.format);
    }
    print_changed("added", &acls, global.format)
}

async fn remove(arguments: &AclArguments, global: &Global) -> anyhow::Result<()> {
    let acls = arguments.acls()?;
    let filters: Vec<AclFilter> = acls.iter().map(AclFilter::from).collect();
    let removed = connect(global).await?.delete_acls(&filters).await?;
    let printed = print_changed("removed", &removed, global.format);
    // A mistyped removal must not pass for a withdrawn right.
    if let Some(absent) = acls.iter().find(|acl| !removed.contains(acl)) {
        bail!("there is no ACL `{absent}`: see `corelog acl list`");
    }
    printed
}

async fn list(principal: Option<&Principal>, global: &Global) -> anyhow::Result<()> {
    let mut filter = AclFilter::default();
    filter.principal = principal.map(Principal::to_string);
    let AclListing { mut acls, mode, .. } = connect(global).await?.describe_acls(&filter).await?;
    acls.dyn_sort_by(|left, right| (&left.principal, left).cmp(&(&right.principal, right)));
    warn_unless_enforced(mode, global.format);
    output::print(
        global.format,
        &acls.iter().map(to_json).collect::<Value>(),
        |out| {
            let mut table = Table::new(&[
                "PRINCIPAL",
                "PERMISSION",
                "OPERATION",
                "TYPE",
                "NAME",
                "PATTERN",
                "HOST",
            ]);
            for acl in acls {
                table.row([
                    acl.principal,
                    acl.permission.to_string(),
                    acl.operation.to_string(),
                    acl.resource_type.to_string(),
                    acl.resource_name,
                    acl.pattern_type.to_string(),
                    acl.host,
                ]);
            }
            table.write(out, "")
        },
    )
}

async fn show_or_set_mode(mode: Option<AclMode>, global: &Global) -> anyhow::Result<()> {
    let admin = connect(global).await?;
    let (mode, is_recorded) = match mode {
        Some(mode) => admin.set_acl_mode(mode).await.map(|()| (mode, true))?,
        None => settings(&admin)
            .await
            .map(|it| (it.mode, it.is_mode_recorded))?,
    };
    let result = json!({ "mode": mode.name(), "recorded": is_recorded });
    output::print(global.format, &result, |out| match is_recorded {
        true => writeln!(out, "{mode}"),
        false => writeln!(out, "{mode} (never set: this broker's default)"),
    })
}

/// The mode, with few ACLs.
async fn settings(admin: &Admin) -> anyhow::Result<AclListing> {
    let filter = AclFilter::covering(ResourceType::Cluster, CLUSTER_NAME);
    Ok(admin.describe_acls(&filter).await?)
}

fn warn_unless_enforced(mode: AclMode, format: Format) {
    if mode != AclMode::Enforce && format == Format::Text {
        output::print_stderr(format_args!(
            "corelog: the ACL mode is `{mode}`: nothing is rejected before `corelog acl mode enforce`"
        ));
    }
}

fn print_changed(done: &str, acls: &[Acl], format: Format) -> anyhow::Result<()> {
    output::print(
        format,
        &acls.iter().map(to_json).collect::<Value>(),
        |out| {
            acls.iter()
                .try_for_each(|acl| writeln!(out, "{done}: {acl}"))
        },
    )
}

fn to_json(acl: &Acl) -> Value {
    json!({
        "principal": acl.principal,
        "permission": acl.permission.name(),
        "operation": acl.operation.name(),
        "resource_type": acl.resource_type.name(),
        "resource_name": acl.resource_name,
        "pattern_type": acl.pattern_type.name(),
        "host": acl.host,
    })
}
