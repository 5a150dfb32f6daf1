//! The offsets that a reset or a deletion starts from.

use std::collections::BTreeMap;

use corelog_client::{Admin, AdminError, Offset, TopicPartition};
use corelog_collections::InsertAll;

use crate::groups::{self, Description, is_unknown};

/// A consumer group's committed offsets, or a share group's start offsets.
pub(crate) struct GroupOffsets<'a> {
    pub(crate) group: &'a str,
    pub(crate) is_share: bool,
    /// `None` if the group does not exist.
    pub(crate) members: Option<usize>,
    pub(crate) offsets: BTreeMap<TopicPartition, Offset>,
}

impl<'a> GroupOffsets<'a> {
    /// A group that does not exist counts as a consumer group without offsets.
    pub(crate) async fn fetch(admin: &Admin, group: &'a str) -> Result<Self, AdminError> {
        match Self::of_existing(admin, group).await {
            Err(error) if is_unknown(&error) => Self::of_consumers(admin, group, None).await,
            fetched => fetched,
        }
    }

    pub(crate) async fn of_existing(admin: &Admin, group: &'a str) -> Result<Self, AdminError> {
        let described = groups::describe(admin, group).await?;
        let members = Some(described.members().len());
        let Description::Share(described) = described else {
            return Self::of_consumers(admin, group, members).await;
        };
        let offsets = described.offsets.into_iter();
        Ok(Self {
            group,
            is_share: true,
            members,
            offsets: offsets.map(|(key, it)| (key, it.start_offset)).insert_all(),
        })
    }

    pub(crate) async fn of_consumers(
        admin: &Admin,
        group: &'a str,
        members: Option<usize>,
    ) -> Result<Self, AdminError> {
        let offsets = admin.group_offsets(group).await?.into_iter();
        Ok(Self {
            group,
            is_share: false,
            members,
            offsets: offsets.map(|(key, it)| (key, it.offset)).insert_all(),
        })
    }
}
