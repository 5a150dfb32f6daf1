//! `corelog user`: manages the users that log in with a password.

mod password;

use std::process::ExitCode;

use anyhow::Context;
use clap::Subcommand;
use corelog_client::Admin;
use corelog_security::{Acl, AclFilter, Principal, ResourceType};
use serde::Serialize;
use serde_json::json;

use crate::admin::{connect, watched};
use crate::args::{Format, Global};
use crate::output;
use crate::table::Table;

#[derive(Debug, Subcommand)]
pub(crate) enum UserCommand {
    /// Create a user who can log in with SCRAM and PLAIN.
    ///
    /// Asks for the password at a terminal, and otherwise reads it from stdin.
    Create {
        /// The user's name. ACLs refer to it as User:NAME.
        #[arg(value_parser = name)]
        name: String,
        /// Also add ACLs that allow the user everything. They close no topic, group or transactional id that
        /// `allow.everyone.if.no.acl.found` leaves open.
        #[arg(long)]
        administrator: bool,
    },
    /// Change a user's password. Its connections stay open.
    ///
    /// Asks for the password at a terminal, and otherwise reads it from stdin.
    Password {
        /// The user's name.
        name: String,
    },
    /// List all users.
    List,
    /// Delete a user and close its connections. Its ACLs and quotas stay.
    Delete {
        /// The user's name.
        name: String,
    },
}

/// Rejects a principal in place of a name, which would become `User:User:alice`.
pub(crate) fn name(text: &str) -> Result<String, &'static str> {
    match text.starts_with("User:") {
        true => Err("give the name without `User:`"),
        false => Ok(text.to_owned()),
    }
}

pub(crate) async fn run(command: &UserCommand, global: &Global) -> anyhow::Result<ExitCode> {
    let admin = connect(global).await?;
    let (done, name) = match command {
        UserCommand::List => return watched(list(&admin, global.format)).await,
        UserCommand::Create {
            name,
            administrator,
        } => {
            let password = password::read().await?;
            watched(create(&admin, name, &password, *administrator)).await?;
            ("created", name)
        }
        UserCommand::Password { name } => {
            let password = password::read().await?;
            watched(admin.set_password(name, &password)).await?;
            ("changed the password of", name)
        }
        UserCommand::Delete { name } => {
            watched(admin.delete_user(name)).await?;
            ("deleted", name)
        }
    };
    output::print(global.format, &json!({ "name": name }), |out| {
        writeln!(out, "{done} user {name}")
    })?;
    Ok(ExitCode::SUCCESS)
}

/// The user comes first, so that an existing one of that name does not become an administrator.
async fn create(
    admin: &Admin,
    name: &str,
    password: &str,
    is_administrator: bool,
) -> anyhow::Result<()> {
    admin.create_user(name, password).await?;
    if is_administrator {
        let added = add_administrators_acls(admin, name).await;
        added.context("the user was created, but may lack its ACLs; delete it and try again")?;
    }
    Ok(())
}

/// With `allow.everyone.if.no.acl.found`, the first ACL for `*` would lock all others out of every
/// resource of its type.
async fn add_administrators_acls(admin: &Admin, name: &str) -> anyhow::Result<()> {
    let (mut acls, mut left_open) = (Vec::new(), Vec::new());
    for acl in Acl::administrator(Principal::user(name).as_str()) {
        let filter = AclFilter::covering(acl.resource_type, &acl.resource_name);
        let listing = admin.describe_acls(&filter).await?;
        if listing.allow_if_no_acl
            && listing.acls.is_empty()
            && acl.resource_type != ResourceType::Cluster
        {
            left_open.push(acl.resource_type.name());
        } else {
            acls.push(acl);
        }
    }
    admin.create_acls(&acls).await?;
    if !left_open.is_empty() {
        output::print_stderr(format_args!(
            "corelog: {name} gets no ACL for `*` ({}), which would lock out the clients that \
             `allow.everyone.if.no.acl.found` admits; it can add its own. Operations on the cluster \
             now need an ACL",
            left_open.join(", ")
        ));
    }
    Ok(())
}

#[derive(Serialize)]
struct ListedUser {
    name: String,
    mechanisms: Vec<&'static str>,
}

async fn list(admin: &Admin, format: Format) -> anyhow::Result<ExitCode> {
    let users = admin
        .list_users()
        .await?
        .into_iter()
        .map(|user| ListedUser {
            mechanisms: user
                .credentials
                .iter()
                .map(|it| it.mechanism.name())
                .collect(),
            name: user.name,
        });
    let users: Vec<ListedUser> = users.collect();
    output::print(format, &users, |out| {
        let mut table = Table::new(&["USER", "MECHANISMS"]);
        for user in &users {
            table.row([user.name.clone(), user.mechanisms.join(",")]);
        }
        table.write(out, "")
    })?;
    Ok(ExitCode::SUCCESS)
}
