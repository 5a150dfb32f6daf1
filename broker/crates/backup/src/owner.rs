//! Keeps a cluster whose disks were wiped, and which has kept its id, from its predecessor's files.

use corelog_protocol::TopicId;
use corelog_protocol::native::DescribeRemoteLogsResponse;
use corelog_remote::ClusterPrefix;

use crate::cluster_store::{NAMES_MAX, retried};
use crate::{BackupError, ClusterStore, Transfer};

impl ClusterStore {
    /// Whether `incarnation` has claimed the snapshots and the groups' offsets.
    ///
    /// # Errors
    /// [`BackupError::EarlierCluster`] if another has.
    pub async fn is_claimed(&self, incarnation: TopicId) -> Result<bool, BackupError> {
        let prefix = self.cluster.snapshots();
        let entries = retried(|| self.store.list_all(&prefix, NAMES_MAX)).await?;
        let owners = entries
            .iter()
            .filter_map(|it| self.cluster.parse_owner_marker(&it.key));
        match Vec::from_iter(owners)[..] {
            [] => Ok(false),
            [owner] if owner == incarnation => Ok(true),
            _ => Err(self.earlier_cluster()),
        }
    }

    pub async fn claim(&self, incarnation: TopicId) -> Result<(), BackupError> {
        let key = self.cluster.owner_marker(incarnation);
        Ok(self.store.put(&key, Vec::new()).await?)
    }

    /// Refuses a restore from here into a `cluster` that knows none of the logs of the newest
    /// snapshot under its own id.
    pub async fn check_target(
        &self,
        transfer: &Transfer,
        cluster: &DescribeRemoteLogsResponse,
    ) -> Result<(), BackupError> {
        let store = match transfer {
            Transfer::WithinStore => &self.store,
            Transfer::To(store) => store,
        };
        let target = Self::new(store.clone(), ClusterPrefix::new(&cluster.cluster_id));
        let mut offsets = target.snapshot_offsets().await?;
        let Some(snapshot) = target
            .previous_snapshot(&mut offsets, &mut Vec::new())
            .await?
        else {
            return Ok(());
        };
        let logs = Vec::from_iter(snapshot.topics.iter().filter_map(|it| Some(it.log_id?.0)));
        let in_use = cluster.topics.iter().filter_map(|it| it.log_id);
        let mut known = in_use.chain(cluster.dropped.iter().map(|it| it.log_id));
        match logs.is_empty() || known.any(|id| logs.contains(&id)) {
            true => Ok(()),
            false => Err(target.earlier_cluster()),
        }
    }

    fn earlier_cluster(&self) -> BackupError {
        BackupError::EarlierCluster(self.cluster.as_str().to_owned())
    }
}
