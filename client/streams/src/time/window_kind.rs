//! How an operator uses its store's stream time, as far as other operators must know.

use super::{NO_TIME, TimeWindows};

#[derive(Clone, Copy, Debug)]
pub(crate) enum WindowKind {
    Time(TimeWindows),
    Sliding {
        difference: i64,
    },
    Sessions {
        gap: i64,
    },
    /// `span` is the sum of both sides' `reach`.
    JoinSide {
        reach: i64,
        span: i64,
        is_outer: bool,
    },
    Suppression {
        interval: i64,
    },
}

impl WindowKind {
    /// The operator's output whose results wait for stream time.
    pub(crate) fn delayed_output(self) -> Option<usize> {
        match self {
            Self::Time(_) | Self::Sliding { .. } | Self::Sessions { .. } => Some(1),
            Self::JoinSide { is_outer, .. } => is_outer.then_some(0),
            Self::Suppression { .. } => Some(0),
        }
    }

    /// The earliest time of a result that is not due yet at the horizon `closed`.
    pub(crate) fn earliest_result(self, closed: i64) -> i64 {
        NO_TIME.max(match self {
            Self::Time(windows) => windows.first_ending_after(closed),
            Self::Sliding { difference } => closed - difference,
            Self::Sessions { gap } => closed - gap,
            Self::JoinSide { reach, .. } => closed - reach,
            Self::Suppression { interval } => closed - interval + 1,
        })
    }

    /// A record further behind the horizon than this is always late. `None` if none ever is.
    pub(crate) fn late_after(self) -> Option<i64> {
        match self {
            Self::Time(windows) => Some(windows.size),
            Self::Sliding { difference } => Some(difference),
            Self::Sessions { gap } => Some(gap),
            Self::JoinSide { span, .. } => Some(span),
            Self::Suppression { .. } => None,
        }
    }
}
