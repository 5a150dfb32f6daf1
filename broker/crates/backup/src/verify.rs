//! Finds a log's gaps and damaged objects.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use corelog_objects::ErrorKind;
use corelog_protocol::{Offset, PartitionIndex};
use corelog_remote::{ObjectList, StoredLog};
use futures_util::{StreamExt, stream};

use crate::copy::DOWNLOADS_AT_ONCE;
use crate::{BackupError, ClusterStore};

/// The objects that a reader or a restore would use, and what is wrong with them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Verified {
    pub objects: usize,
    pub bytes: u64,
    /// By partition and offset.
    pub findings: Vec<Finding>,
}

/// Offsets that cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    pub partition: PartitionIndex,
    pub offsets: Range<Offset>,
    /// The key of their object and its damage. `None` if no object holds them.
    pub damage: Option<(String, String)>,
}

impl ClusterStore {
    /// Checks `log` against offsets that were `recorded` before it was listed. A partition that has
    /// none is checked for gaps between its objects. Only with `downloads` are objects read.
    pub async fn verify(
        &self,
        log: &StoredLog,
        recorded: &BTreeMap<PartitionIndex, Range<Offset>>,
        downloads: bool,
    ) -> Result<Verified, BackupError> {
        let (mut verified, mut objects) = (Verified::default(), Vec::new());
        let finding = |partition, offsets, damage| Finding {
            partition,
            offsets,
            damage,
        };
        for &partition in BTreeSet::from_iter(log.objects.keys().chain(recorded.keys())) {
            let list = ObjectList::new(log.objects.get(&partition).cloned().unwrap_or_default());
            let listed = || {
                Some(
                    list.objects().first()?.name.base_offset
                        ..list.objects().last()?.name.end_offset,
                )
            };
            let Some(range) = recorded.get(&partition).cloned().or_else(listed) else {
                continue;
            };
            let range = log.after_sweep(partition, &list, &range);
            let serving = list.serving(range.start..Offset::MAX);
            objects.extend(serving.map(|it| (partition, *it, it.name.base_offset < range.end)));
            let gaps = list.gaps(range).into_iter();
            verified
                .findings
                .extend(gaps.map(|gap| finding(partition, gap, None)));
        }
        verified.objects = objects.len();
        verified.bytes = objects
            .iter()
            .map(|it| it.1.size)
            .fold(0, u64::saturating_add);

        let objects = objects.into_iter().filter(|_| downloads);
        let checks = stream::iter(objects).map(|(partition, object, is_recorded)| async move {
            let key = log.prefix.object(partition, &object.name);
            let damage = match self.object(&key, &object).await {
                Ok(Ok(_)) => return Ok(None),
                Ok(Err(damage)) => Some((key, damage.to_string())),
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                Err(_) if is_recorded => None,
                // A new leader has voided it.
                Err(_) => return Ok(None),
            };
            Ok(Some(finding(partition, object.name.offsets(), damage)))
        });
        let mut checks = checks.buffer_unordered(DOWNLOADS_AT_ONCE);
        while let Some(found) = checks.next().await {
            verified.findings.extend(found?);
        }
        verified
            .findings
            .sort_by_key(|it| (it.partition, it.offsets.start));
        Ok(verified)
    }
}
