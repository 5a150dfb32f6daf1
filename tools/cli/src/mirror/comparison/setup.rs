//! Compares what operators have set up: topics and their settings, users and ACLs.

use std::collections::HashSet;

use corelog_cli_core::mirror::acls::Acls;
use corelog_cli_core::mirror::arguments::Security;
use corelog_cli_core::mirror::ends::{Ends, TopicEnds};
use corelog_cli_core::mirror::settings::{TOPICS_PER_REQUEST, own_config};
use corelog_cli_core::mirror::source::SourceError;
use corelog_client::ConfigResource;
use corelog_client::security::Acl;
use corelog_collections::DynSort;

use super::{Comparison, Differences, source_settings};
use crate::output;

impl Comparison<'_> {
    /// A promoted topic's settings are its own.
    pub(super) async fn topic_settings(
        &self,
        ends: &Ends,
        found: &mut Differences,
    ) -> anyhow::Result<()> {
        let topics = self.mirrors.iter().zip(&ends.topics);
        let topics = topics
            .filter(|it| it.0.promoted_epoch.is_none() && matches!(it.1, TopicEnds::Known(_)));
        for some in Vec::from_iter(topics.map(|it| it.0.name.as_str())).chunks(TOPICS_PER_REQUEST) {
            let theirs = source_settings(self.source, some).await?;
            let resources = Vec::from_iter(some.iter().map(|it| ConfigResource::topic(*it)));
            for (topic, ours) in some
                .iter()
                .zip(self.admin.describe_configs(&resources).await?)
            {
                for it in theirs[*topic].changes(&own_config(&ours?)) {
                    let item = format!(
                        "{topic} has {}={} at the source",
                        it.name,
                        it.value.unwrap_or_default()
                    );
                    found.problem(
                        "topic_settings",
                        "these settings of topics differ here",
                        item,
                    );
                }
            }
        }
        Ok(())
    }

    pub(in super::super) async fn topics_without_mirror(
        &self,
        found: &mut Differences,
    ) -> anyhow::Result<()> {
        let mirrored = HashSet::<&str>::from_iter(self.mirrors.iter().map(|it| it.name.as_str()));
        let mut topics = self.source.metadata(None).await?.topics;
        topics.retain(|it| {
            !it.is_internal && !it.name.starts_with("__") && !mirrored.contains(&*it.name)
        });
        topics.dyn_sort_by(|a, b| a.name.cmp(&b.name));
        for topic in topics {
            found.note(
                "topics",
                "these topics of the source have no mirror",
                topic.name.to_string(),
            );
        }
        Ok(())
    }

    /// Only notes, because an operator may set up the security of each cluster separately.
    pub(super) async fn security(&self, found: &mut Differences) {
        let results = [
            ("users", self.users(found).await),
            ("ACLs", self.acls(found).await),
        ];
        for (subject, result) in results {
            if let Err(error) = result {
                found.note(
                    "unknown",
                    &format!("the {subject} cannot be compared"),
                    output::chain(&error),
                );
            }
        }
    }

    pub(in super::super) async fn users(&self, found: &mut Differences) -> anyhow::Result<()> {
        let mut theirs = match self.source.users().await {
            Err(SourceError::Unsupported { .. }) => return Ok(()),
            listed => listed?,
        };
        theirs.dyn_sort();
        let ours = Vec::from_iter(self.admin.list_users().await?.into_iter().map(|it| it.name));
        for (users, others, what) in [
            (
                &theirs,
                &ours,
                "these users exist only at the source; `corelog user create` adds them",
            ),
            (
                &ours,
                &theirs,
                "these users exist only here; check that the source has not deleted them",
            ),
        ] {
            let others = HashSet::<&String>::from_iter(others);
            for user in users.iter().filter(|it| !others.contains(it)) {
                found.note("users", what, user.clone());
            }
        }
        Ok(())
    }

    async fn acls(&self, found: &mut Differences) -> anyhow::Result<()> {
        let Some(acls) = Acls::list(self.source, self.admin, Security::All).await? else {
            return Ok(());
        };
        for (acls, others, what) in [
            (
                &acls.source,
                &acls.target,
                "these ACLs exist only at the source",
            ),
            (
                &acls.target,
                &acls.source,
                "these ACLs exist only here; if the source has revoked them, run `corelog acl remove`",
            ),
        ] {
            let mut lines = Vec::from_iter(acls.difference(others).map(Acl::to_string));
            lines.dyn_sort();
            lines
                .into_iter()
                .for_each(|it| found.note("acls", what, it));
        }
        if let Some(weakness) = acls.weakness {
            found.note("acls", &weakness.what, weakness.remedy);
        }
        Ok(())
    }
}
