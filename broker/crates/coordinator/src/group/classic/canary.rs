//! Bugs that the tests of groups in random rounds must catch.

use corelog_runtime::canaries;

canaries! {
    /// Assignments are taken from whoever sends some, of whatever generation.
    AnyLeaderAssigns,
    /// A member goes, and the others are not told to share what it had.
    DepartureUnnoticed,
    /// A join phase waits for members that will not come.
    JoinDeadlineForgotten,
    /// A static member is known by its instance id alone.
    FenceForgotten,
    /// A join that was answered still counts as waiting.
    AnsweredTwice,
}
