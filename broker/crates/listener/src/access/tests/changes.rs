//! The outcomes of changes in the audit log.

use std::sync::Arc;

use corelog_metadata::cluster::ControllerError;

use super::fixture::simulate;
use crate::access::{Access, Authorizer};
use crate::native::tests::fixture::address;
use crate::{AuditFile, ListenerOptions};

#[test]
fn a_change_that_may_have_taken_effect_is_not_audited_as_failed() {
    let file = tempfile::NamedTempFile::new().unwrap();
    simulate(async |broker| {
        let options = ListenerOptions {
            audit_file: Some(Arc::new(AuditFile::open(file.path()).unwrap())),
            ..ListenerOptions::default()
        };
        let authorizer = Authorizer::new(&broker.router(), &Arc::default(), &options);
        let access = Access::new(&authorizer, "native", address());
        for error in [
            ControllerError::Unanswered,
            ControllerError::Stopping,
            ControllerError::NoController,
        ] {
            access
                .begin_change(vec!["a change".to_owned()])
                .fail(&error);
        }
    });
    let text = std::fs::read_to_string(&file).unwrap();
    let unknown = text.lines().map(|it| it.contains(r#""outcome":"unknown""#));
    assert!(unknown.eq([true, true, false]), "{text}");
}
