//! Where a client wants a partition's replicas to be. It chooses brokers; which of a broker's nodes has the partition
//! follows from the partition.

use corelog_protocol::{BrokerId, ErrorCode};
use corelog_types::Refusal;

use crate::kafka::nodes::NodeMap;

/// The brokers of these nodes.
pub(super) fn brokers_of(nodes: NodeMap<'_>, replicas: &[i32]) -> Result<Vec<BrokerId>, Refusal> {
    let refuse = |message| Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, message));
    if replicas.is_empty() {
        return refuse("a partition needs a replica".to_owned());
    }
    let mut brokers = Vec::new();
    for node in replicas {
        match nodes.broker(*node) {
            None => return refuse(format!("there is no broker {node}")),
            Some(broker) if brokers.contains(&broker) => {
                return refuse(format!(
                    "two replicas of a partition would be on broker {broker}"
                ));
            }
            Some(broker) => brokers.push(broker),
        }
    }
    Ok(brokers)
}
