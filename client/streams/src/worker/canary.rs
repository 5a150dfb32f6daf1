//! Deliberate bugs that the kill runs must catch. They plant one in a whole process, by naming it in
//! `CORELOG_STREAMS_CANARY`. Absent from release builds.

#[derive(Clone, Copy)]
pub(crate) enum Canary {
    UnchangedOffsetsNotSent,
    RestoreEndsAtLastStableOffset,
}

impl Canary {
    pub(crate) fn is_planted(self) -> bool {
        let name = match self {
            Self::UnchangedOffsetsNotSent => "unchanged-offsets-not-sent",
            Self::RestoreEndsAtLastStableOffset => "restore-ends-at-last-stable-offset",
        };
        cfg!(debug_assertions)
            && std::env::var_os("CORELOG_STREAMS_CANARY").is_some_and(|it| it == name)
    }
}
