//! Copies the settings of the source's groups.
//!
//! Each change at the source is copied once, so a setting that an operator changes here stays.

use anyhow::Context;
use corelog_client::{Admin, AdminError, ConfigChange, ConfigSource, ErrorCode};

use super::groups::GroupCopy;
use super::source::group_settings::GroupSettings;
use super::source::groups::SourceGroup;
use super::state::Key;

impl GroupCopy<'_> {
    /// Returns a line for each setting that this cluster refuses. It leaves out the groups whose
    /// settings the source does not show, which a comparison reports.
    pub async fn copy_settings(&self, groups: &[SourceGroup]) -> anyhow::Result<Vec<String>> {
        const FAILED: &str = "cannot copy the groups' settings";
        let mut refused = Vec::new();
        for (group, wanted) in self.source.group_settings(groups).await.context(FAILED)? {
            let (true, Ok(wanted)) = (self.includes(&group), wanted) else {
                continue;
            };
            let key = (self.source.cluster_id().to_owned(), group.clone());
            let last_copy = self
                .state
                .get()
                .group_settings
                .get(&key)
                .cloned()
                .unwrap_or_default();
            if wanted == last_copy {
                continue;
            }
            let own = own_settings(self.admin, &group).await.context(FAILED)?;
            for change in changes(&wanted, &last_copy, &own) {
                match self
                    .admin
                    .alter_group_configs(&group, std::slice::from_ref(&change))
                    .await
                {
                    Err(AdminError::Group {
                        code: ErrorCode::InvalidConfig | ErrorCode::InvalidRequest,
                        message,
                        ..
                    }) => {
                        refused.push(format!(
                            "group {group}: {} is not copied: {message}",
                            change.name
                        ));
                    }
                    altered => altered.context(FAILED)?,
                }
            }
            let key = Key::GroupSettings(key.0, key.1);
            let change = if wanted.is_empty() {
                key.delete()
            } else {
                key.set(&wanted)
            };
            self.state.write(vec![change]).await?;
        }
        Ok(refused)
    }
}

/// The settings that a group of this cluster has by itself.
pub async fn own_settings(admin: &Admin, group: &str) -> Result<GroupSettings, AdminError> {
    let described = admin.describe_group_configs(group).await?.into_iter();
    let own = described.filter(|it| it.source == ConfigSource::Topic);
    Ok(own.map(|it| (it.name, it.value)).collect())
}

fn changes(
    wanted: &GroupSettings,
    last_copy: &GroupSettings,
    own: &GroupSettings,
) -> Vec<ConfigChange> {
    let removed = last_copy.keys().filter(|it| !wanted.contains_key(*it));
    let due = wanted.keys().chain(removed).filter(|name| {
        let [wanted, last_copy, own] =
            [wanted, last_copy, own].map(|it| it.get(*name).map(|it| it.to_ascii_lowercase()));
        wanted != last_copy && (own.is_none() || own == last_copy)
    });
    due.map(|name| ConfigChange {
        name: name.clone(),
        value: wanted.get(name).cloned(),
    })
    .collect()
}
