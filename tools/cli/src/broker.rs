//! `corelog broker`: drains, undrains and removes brokers.

mod drain;

use std::process::ExitCode;

use anyhow::ensure;
use clap::Subcommand;
use corelog_client::{Admin, AdminError, BrokerId, ErrorCode, RequestError};

use crate::admin::{connect, watched};
use crate::args::{Format, Global};
use crate::{output, replicas};

const TRANSACTION_STATE: &str = "__transaction_state";

#[derive(Debug, Subcommand)]
pub(crate) enum BrokerCommand {
    /// Move all leadership off a broker and wait until that is done. No data is lost at any acks.
    ///
    /// Until it is undrained, even across restarts, the broker remains a follower and gets no new
    /// partitions. SIGTERM transfers leadership without this command (controlled shutdown).
    Drain(drain::DrainArguments),
    /// Make a drained broker eligible for leadership and new partitions again.
    ///
    /// Cancels the moves of `drain --replicas` that are under way, unless the broker is down.
    /// Replicas that have moved stay where they are.
    Undrain {
        /// The broker's id.
        #[arg(value_parser = clap::value_parser!(i32).range(0..))]
        id: i32,
    },
    /// Unregister a broker that is no longer running.
    ///
    /// Frees its id and reassigns its replicas. Fails if the broker has the only complete replica
    /// of a partition, unless --abandon-partitions is given. A voter stays in the quorum, and a new
    /// broker with the same id takes its place.
    Remove {
        /// The broker's id.
        #[arg(value_parser = clap::value_parser!(i32).range(0..))]
        id: i32,
        /// Abandon data that only this broker holds: affected partitions continue from another
        /// replica, or restart empty. Their other records are lost, as are the group offsets and
        /// transactions that it coordinated. A commit in progress may be torn: committed in some
        /// partitions and aborted in others. If no broker can take a replica, the replication
        /// factor drops by one.
        #[arg(long)]
        abandon_partitions: bool,
    },
}

pub(crate) async fn run(command: &BrokerCommand, global: &Global) -> anyhow::Result<ExitCode> {
    let (admin, format) = (connect(global).await?, global.format);
    match command {
        BrokerCommand::Drain(arguments) => drain::drain(&admin, arguments, format).await,
        BrokerCommand::Undrain { id } => watched(drain::undrain(&admin, *id, format)).await,
        BrokerCommand::Remove {
            id,
            abandon_partitions,
        } => remove(&admin, *id, *abandon_partitions, format).await,
    }
}

async fn remove(
    admin: &Admin,
    id: i32,
    abandon_partitions: bool,
    format: Format,
) -> anyhow::Result<ExitCode> {
    let broker = BrokerId::new(id);
    let abandoned = match abandon_partitions {
        true => abandon(admin, broker).await?,
        false => watched(admin.remove_broker(broker)).await.map(|()| 0)?,
    };
    let members = admin.cluster_status().await?.members;
    let votes = members.iter().any(|it| it.id == broker && it.voter);
    let removed =
        serde_json::json!({ "id": id, "abandoned_partitions": abandoned, "voter": votes });
    output::print(format, &removed, |out| {
        match abandoned {
            0 => writeln!(out, "removed broker {id}")?,
            _ => writeln!(
                out,
                "removed broker {id}; partitions that go on with what another replica has, or begin anew, empty: {abandoned}"
            )?,
        }
        if votes {
            writeln!(
                out,
                "It still counts as a voter, and a new broker {id} takes that over. If none is to come, run"
            )?;
            writeln!(
                out,
                "`corelog cluster voters remove {id}`, and then `corelog broker remove {id}` once more."
            )?;
        } else if members.iter().any(|it| it.id == broker) {
            writeln!(
                out,
                "A node {id} is still a member of the quorum. Unless it is the broker's replacement, run\n\
                 `corelog broker remove {id}` once more."
            )?;
        }
        Ok(())
    })?;
    Ok(ExitCode::SUCCESS)
}

/// The controller does not know the replicas' log end offsets. It might elect an empty replica, and
/// the others would then truncate their logs.
async fn check_none_can_be_elected(admin: &Admin, broker: BrokerId) -> anyhow::Result<()> {
    let found = match watched(admin.describe_replica_logs(None)).await {
        Ok(found) => found,
        Err(AdminError::Request(RequestError::Broker {
            code: ErrorCode::UnsupportedVersion,
            ..
        })) => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    let open = replicas::partitions(&found).filter(|it| {
        let has_another = it.state.logs.iter().any(|log| log.broker != broker);
        has_another && it.state.leader.is_none() && it.is_only_held_by(broker)
    });
    let open = replicas::named(open);
    ensure!(
        open.is_empty(),
        "nothing was changed: other brokers have records of {open}. First run `corelog topic \
         elect --unclean`, which shows what is lost and elects the replicas with the most recent \
         logs"
    );
    Ok(())
}

/// Returns the number of abandoned partitions.
async fn abandon(admin: &Admin, broker: BrokerId) -> anyhow::Result<u32> {
    check_none_can_be_elected(admin, broker).await?;
    // Look up the coordinators first: the removal erases their assignment. The topic does not exist
    // before the first transaction.
    let coordinators = match watched(admin.describe_replicas(Some(&[TRANSACTION_STATE]))).await {
        Ok(found) => replicas::partitions(&found)
            .filter(|it| it.is_only_held_by(broker))
            .count(),
        // Brokers too old for this API have one replica per partition.
        Err(_) => {
            let listed = watched(admin.list_partitions(&[TRANSACTION_STATE])).await?;
            let partitions = listed.iter().flatten().flatten();
            partitions.filter(|it| it.replicas == [broker]).count()
        }
    };
    let abandoned = watched(admin.abandon_broker(broker)).await?;
    if coordinators > 0 {
        output::print_stderr(format_args!(
            "corelog: warning: partitions of {TRANSACTION_STATE} are among those abandoned ({coordinators}). A commit \
             that broker {broker} had under way may be torn: kept in some partitions, and aborted in others. Restart \
             the transactional producers, and check what their last transactions wrote"
        ));
    }
    Ok(abandoned)
}
