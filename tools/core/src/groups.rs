//! Lists and describes groups of any kind. The admin client has separate calls for share groups.

use corelog_client::{
    Admin, AdminError, BrokerId, ErrorCode, GroupDescription, GroupKind, GroupMember, GroupState,
    RequestError, ShardId, ShareGroupDescription,
};
use corelog_collections::DynSort;
use futures_util::future::BoxFuture;

/// The only assignor of share groups.
pub const SHARE_ASSIGNOR: &str = "simple";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Consumer(GroupKind),
    Share,
}

pub struct Listed {
    pub group: String,
    pub kind: Kind,
    pub state: GroupState,
}

pub enum Description {
    Consumer(GroupDescription),
    Share(ShareGroupDescription),
}

/// All groups, sorted by name.
pub fn list(admin: &Admin) -> BoxFuture<'_, Result<Vec<Listed>, AdminError>> {
    Box::pin(async {
        let (consumer, share) = tokio::try_join!(admin.list_groups(), admin.list_share_groups())?;
        let consumer = consumer.into_iter().map(|it| Listed {
            group: it.group,
            kind: Kind::Consumer(it.kind),
            state: it.state,
        });
        let share = share.into_iter().map(|it| Listed {
            group: it.group,
            kind: Kind::Share,
            state: it.state,
        });
        let mut groups = Vec::from_iter(consumer.chain(share));
        groups.dyn_sort_by(|one, other| one.group.cmp(&other.group));
        Ok(groups)
    })
}

pub fn describe<'a>(
    admin: &'a Admin,
    group: &'a str,
) -> BoxFuture<'a, Result<Description, AdminError>> {
    Box::pin(async move {
        let unknown = match admin.describe_groups(&[group]).await.remove(0) {
            Err(error) if is_unknown(&error) => error,
            described => return described.map(Description::Consumer),
        };
        match admin.describe_share_group(group).await {
            // Neither an old broker nor a low feature level has share groups.
            Err(
                AdminError::Group { code, .. }
                | AdminError::Request(RequestError::Broker { code, .. }),
            ) if matches!(
                code,
                ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion
            ) =>
            {
                Err(unknown)
            }
            described => described.map(Description::Share),
        }
    })
}

/// True for a group that the cluster does not know.
pub fn is_unknown(error: &AdminError) -> bool {
    matches!(error, AdminError::Group { code, .. } if *code == ErrorCode::GroupIdNotFound)
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Consumer(GroupKind::Consumer) => "consumer",
            Self::Consumer(GroupKind::Classic) => "classic",
            Self::Share => "share",
        }
    }
}

impl Description {
    pub fn members(&self) -> &[GroupMember] {
        match self {
            Self::Consumer(group) => &group.members,
            Self::Share(group) => &group.members,
        }
    }

    pub fn coordinator(&self) -> (BrokerId, ShardId) {
        match self {
            Self::Consumer(group) => group.coordinator,
            Self::Share(group) => group.coordinator,
        }
    }

    pub fn assignor(&self) -> &str {
        match self {
            Self::Consumer(group) => &group.assignor,
            Self::Share(_) => SHARE_ASSIGNOR,
        }
    }
}
