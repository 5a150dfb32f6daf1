//! `corelog broker`: a broker is relieved of its work, or forgotten.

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
    /// Have a broker hand over what it leads, and wait for that. Nothing is lost, at any acks.
    ///
    /// It goes on following, and gets no new partitions, until it is undrained: through its restarts too. A broker that is
    /// stopped with SIGTERM hands over by itself.
    Drain(drain::DrainArguments),
    /// Let a drained broker lead, and get partitions, again.
    Undrain {
        /// The broker's id.
        #[arg(value_parser = clap::value_parser!(i32).range(0..))]
        id: i32,
    },
    /// Have the cluster forget a broker that does not run any more.
    ///
    /// Its id is free again, and other brokers take its replicas. A broker that has the only complete replica of some
    /// partition is not removed, unless that is given up.
    /// A voter keeps its place in the quorum, which a new broker under its id takes over.
    Remove {
        /// The broker's id.
        #[arg(value_parser = clap::value_parser!(i32).range(0..))]
        id: i32,
        /// Give up what only this broker holds: such partitions go on with what another replica has, or begin anew, empty.
        /// Their other records are lost, and so are offsets of the groups and the transactions that it coordinated. A
        /// commit that was under way may be torn: kept in some partitions, and aborted in others. Where no broker is left
        /// to take a replica, the partition has one fewer.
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
                "It still counts as a voter, and a new broker {id} takes that over. If none is to come, run\n\
                 `corelog cluster voters remove {id}`, and then `corelog broker remove {id}` once more."
            )?;
        }
        Ok(())
    })?;
    Ok(ExitCode::SUCCESS)
}

/// The controller does not know how far replicas reach. It might choose an empty one, and the others would delete what they have.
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
        "nothing was changed: other brokers have records of {open}. First run `corelog topic elect --unclean`, which shows \
         what is lost and elects the replicas that reach furthest"
    );
    Ok(())
}

/// Returns how many partitions were given up.
async fn abandon(admin: &Admin, broker: BrokerId) -> anyhow::Result<u32> {
    check_none_can_be_elected(admin, broker).await?;
    // Afterwards nothing says where they were. The topic is not there before the first transaction.
    let coordinators = match watched(admin.describe_replicas(Some(&[TRANSACTION_STATE]))).await {
        Ok(found) => replicas::partitions(&found)
            .filter(|it| it.is_only_held_by(broker))
            .count(),
        // Brokers that do not know the question have one replica of each partition.
        Err(_) => {
            let listed = watched(admin.list_partitions(&[TRANSACTION_STATE])).await?;
            let partitions = listed.iter().flatten().flatten();
            partitions.filter(|it| it.replicas == [broker]).count()
        }
    };
    let abandoned = watched(admin.abandon_broker(broker)).await?;
    if coordinators > 0 {
        output::tell(format_args!(
            "corelog: warning: partitions of {TRANSACTION_STATE} are among those abandoned ({coordinators}). A commit \
             that broker {broker} had under way may be torn: kept in some partitions, and aborted in others. Restart \
             the transactional producers, and check what their last transactions wrote"
        ));
    }
    Ok(abandoned)
}
