//! Plans the repair of one corrupt segment.

use std::path::Path;

use crate::log::place::SegmentFile;
use crate::log::survey::{Field, Fix, SegmentScan};

/// How far a segment may be changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RepairScope {
    /// Any change: no other file describes the segment's contents.
    Full,
    /// The segment is closed and no checkpoint points into it.
    Closed,
    /// The segment contains or follows the checkpointed position.
    IndexesOnly,
}

/// What is done with a segment.
#[derive(Debug, Clone, Copy)]
pub(super) enum SegmentRepair {
    TakeOut,
    CutAt(u64),
    KeepParts,
}

/// Returns the segment's repair, and a description of it.
pub(super) fn plan_segment(
    segment: &SegmentFile,
    found: &SegmentScan,
    freedom: RepairScope,
    quarantine: &Path,
) -> (String, SegmentRepair) {
    let lost = segment.bytes - found.kept_bytes();
    let quarantine = quarantine.display();
    let problem = found.problem();
    let is_swap = segment.is_swap();
    if found.is_lost() && (is_swap || freedom == RepairScope::Closed) {
        let what = format!("move it to {quarantine}: {problem}");
        return (what, SegmentRepair::TakeOut);
    }
    let is_cut = found.is_cut() && found.fixes.is_empty() && found.restored.is_empty();
    if is_cut && freedom == RepairScope::Full && !is_swap {
        let position = found.first_lost();
        let what = format!(
            "cut its last {lost} bytes, from byte {position} on, and keep them in {quarantine}: \
             {problem}"
        );
        return (what, SegmentRepair::CutAt(position));
    }
    let mut what = format!("move it to {quarantine} and keep ");
    what.push_str(&match lost {
        0 => "all of it".to_owned(),
        _ => format!("all of it but {lost} bytes: {problem}"),
    });
    if is_swap {
        what.push_str("; it takes the place of the segments it was to replace");
    }
    if !found.fixes.is_empty() {
        what.push_str("; ");
        what.push_str(&fixes(&found.fixes));
    }
    if let Some(first) = found.restored.first() {
        what.push_str(&format!(
            "; write the abort markers among them again, as its list of aborted transactions has them: {}, \
             from offset {} on",
            found.restored.len(),
            first.offset
        ));
    }
    (what, SegmentRepair::KeepParts)
}

pub(super) fn problems(found: &SegmentScan) -> String {
    match found.problem() {
        "" => fixes(&found.fixes),
        problem => problem.to_owned(),
    }
}

/// Describes the header corrections, the first few in full.
fn fixes(fixes: &[Fix]) -> String {
    const MOST: usize = 5;
    let mut reported: Vec<String> = fixes.iter().take(MOST).map(fix).collect();
    if let more @ 1.. = fixes.len().saturating_sub(MOST) {
        reported.push(format!("and {more} more"));
    }
    reported.join("; ")
}

fn fix(fix: &Fix) -> String {
    let (field, from, to) = match fix.field {
        Field::BaseOffset { from, to } => ("base offset", from, to),
        Field::LeaderEpoch { from, to } => ("leader epoch", from.into(), to.into()),
    };
    format!(
        "the batch at byte {} has {field} {from} where those before and behind it leave only {to}: \
         one bit of it is wrong",
        fix.position
    )
}
