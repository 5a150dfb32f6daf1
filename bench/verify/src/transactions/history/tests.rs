//! A valid history, and copies with one anomaly each.

use super::*;

const FIRST: Owner = Owner {
    id: 0,
    generation: 0,
};
const SUCCESSOR: Owner = Owner {
    id: 0,
    generation: 1,
};

/// Partition, offset and number.
type Read = (usize, u64, Number);

/// Five transactions over two lists; each appends an even number to the first list, the next to the
/// second, and a marker to both.
///
/// | numbers | offset | its client was told | in the lists |
/// |---|---|---|---|
/// | 0, 1 | 0 | committed | yes |
/// | 2, 3 | 2 | aborted | no |
/// | 4, 5 | 4 | nothing, of a commit | yes |
/// | 6, 7 | 6 | nothing, of a commit | no |
/// | 8, 9 | 8 | committed | yes |
struct Scenario {
    along: Vec<Read>,
    last: Vec<Read>,
    /// Without them, every number of the last pass has its output.
    outputs: Option<Vec<Number>>,
    /// Only the last pass is given this number's output.
    missed_output: Option<Number>,
}

impl Scenario {
    fn sound() -> Self {
        let reads = [0, 1, 4, 5, 8, 9].map(in_its_place).to_vec();
        Self {
            along: reads.clone(),
            last: reads,
            outputs: None,
            missed_output: None,
        }
    }

    /// No reader ever sees these numbers.
    fn without(mut self, numbers: &[Number]) -> Self {
        self.along.retain(|read| !numbers.contains(&read.2));
        self.last.retain(|read| !numbers.contains(&read.2));
        self
    }

    /// Every reader sees this as well.
    fn with(mut self, read: Read) -> Self {
        for reads in [&mut self.along, &mut self.last] {
            reads.push(read);
            reads.sort_unstable();
        }
        self
    }

    fn evaluate(&self) -> (Totals, Faults) {
        let mut history = History::new(2, 1);
        let (committed, aborted) = (Some(Outcome::Committed), Some(Outcome::Aborted));
        for reported in [committed, aborted, None, None, committed] {
            let (transaction, numbers) = history.begin(&[0, 1]);
            for number in numbers {
                history.acknowledged(number, in_its_place(number).1);
            }
            if reported != aborted {
                history.commit_asked(transaction, FIRST);
            }
            if let Some(outcome) = reported {
                history.ended(transaction, FIRST, outcome);
            }
        }
        poll(&mut history, Pass::Along, &self.along);
        poll(&mut history, Pass::Last, &self.last);
        let mut each_once: Vec<Number> = self.last.iter().map(|read| read.2).collect();
        each_once.sort_unstable();
        each_once.dedup();
        for (offset, &number) in (0..).zip(self.outputs.as_ref().unwrap_or(&each_once)) {
            if self.missed_output != Some(number) {
                history.output(Pass::Along, 0, offset, Some(number));
            }
            history.output(Pass::Last, 0, offset, Some(number));
        }
        history.finish()
    }

    fn kinds(&self) -> Vec<FaultKind> {
        self.evaluate().1.counts.into_keys().collect()
    }
}

fn in_its_place(number: Number) -> Read {
    (number as usize % 2, u64::from(number / 2 * 2), number)
}

/// A new reader, from the beginning.
fn poll(history: &mut History, pass: Pass, reads: &[Read]) {
    let mut cursor = Cursor::new(pass, vec![0; 2]);
    for &(partition, offset, number) in reads {
        history.polled(&mut cursor, partition, offset, Some(number));
    }
}

fn kinds_so_far(history: &History) -> Vec<FaultKind> {
    history.faults.counts.keys().copied().collect()
}

#[test]
fn a_sound_history_has_no_fault_whichever_way_its_unanswered_commits_went() {
    let (totals, faults) = Scenario::sound().evaluate();
    assert_eq!(faults, Faults::default());
    let expected = Totals {
        commits: 2,
        aborts: 1,
        unknown: 2,
        unknown_committed: 1,
        left_open: 0,
        records: 6,
        aborted_records: 4,
        polled: 12,
        outputs: 6,
    };
    assert_eq!(totals, expected);
}

#[test]
fn an_aborted_read_is_found() {
    let story = Scenario::sound().with(in_its_place(3));
    assert_eq!(story.kinds(), [FaultKind::AbortedRead]);
    assert_eq!(
        story.evaluate().1.told,
        [
            "aborted read: the transaction of 2..4 (aborted): partition 0 at 2, never read; \
             partition 1 at 2, there"
        ]
    );
}

#[test]
fn a_lost_write_is_found() {
    assert_eq!(
        Scenario::sound().without(&[8, 9]).kinds(),
        [FaultKind::Lost]
    );
}

#[test]
fn a_duplicate_is_found() {
    let story = Scenario::sound().with((0, 9, 8));
    assert_eq!(story.kinds(), [FaultKind::Duplicate]);
}

#[test]
fn a_torn_transaction_is_found_whether_or_not_its_commit_was_acknowledged() {
    for story in [
        Scenario::sound().without(&[1]),
        Scenario::sound().without(&[4]),
        Scenario::sound().with(in_its_place(7)),
    ] {
        assert_eq!(story.kinds(), [FaultKind::TornTransaction]);
    }
}

#[test]
fn a_poll_that_goes_back_is_found() {
    let mut story = Scenario::sound();
    story.along.insert(4, in_its_place(4));
    assert_eq!(story.kinds(), [FaultKind::PollWentBack]);
}

#[test]
fn an_unanswered_commit_that_was_read_must_stay() {
    let mut story = Scenario::sound().without(&[4, 5]);
    story.along = Scenario::sound().along;
    assert_eq!(story.kinds(), [FaultKind::Lost, FaultKind::PollSkipped]);
}

#[test]
fn a_poll_that_leaves_out_what_a_later_one_reads_is_found() {
    let mut story = Scenario::sound();
    story.along.retain(|read| read.2 != 4);
    assert_eq!(story.kinds(), [FaultKind::PollSkipped]);
}

#[test]
fn a_number_that_is_read_elsewhere_than_it_was_acknowledged_is_found() {
    let story = Scenario::sound().without(&[8]).with((0, 9, 8));
    assert_eq!(story.kinds(), [FaultKind::InconsistentOffsets]);
}

#[test]
fn an_output_that_is_missing_doubled_or_of_an_aborted_input_is_found() {
    for (outputs, reported) in [
        (vec![0, 1, 4, 5, 8], "9 has no output"),
        (vec![0, 1, 4, 5, 4, 8, 9], "4 has a second output"),
        (vec![0, 1, 2, 4, 5, 8, 9], "2 is in no list"),
    ] {
        let story = Scenario {
            outputs: Some(outputs),
            ..Scenario::sound()
        };
        assert_eq!(story.kinds(), [FaultKind::NotExactlyOnce]);
        let faults = story.evaluate().1;
        assert!(faults.told[0].contains(reported), "{faults:?}");
    }
}

#[test]
fn an_output_that_the_live_reader_missed_is_found() {
    let story = Scenario {
        missed_output: Some(4),
        ..Scenario::sound()
    };
    assert_eq!(story.kinds(), [FaultKind::NotExactlyOnce]);
    let faults = story.evaluate().1;
    assert!(faults.told[0].contains("never given"), "{faults:?}");
}

#[test]
fn a_read_before_the_commit_was_asked_is_found_though_the_commit_follows() {
    let mut history = History::new(2, 1);
    let (transaction, _) = history.begin(&[0]);
    poll(&mut history, Pass::Along, &[(0, 0, 0)]);
    history.commit_asked(transaction, FIRST);
    history.ended(transaction, FIRST, Outcome::Committed);
    assert_eq!(kinds_so_far(&history), [FaultKind::AbortedRead]);
}

#[test]
fn a_zombie_may_hear_of_an_earlier_commit_but_not_make_a_new_one() {
    let mut history = History::new(2, 1);
    let [earlier, of_successor, later] = [(); 3].map(|()| history.begin(&[0]).0);
    history.commit_asked(earlier, FIRST);
    history.commit_asked(of_successor, SUCCESSOR);
    history.ended(of_successor, SUCCESSOR, Outcome::Committed);
    history.ended(earlier, FIRST, Outcome::Committed);
    assert_eq!(kinds_so_far(&history), []);
    history.commit_asked(later, FIRST);
    history.ended(later, FIRST, Outcome::Committed);
    assert_eq!(kinds_so_far(&history), [FaultKind::NotFenced]);
}

#[test]
fn appends_to_one_list_keep_their_order() {
    let mut history = History::new(2, 1);
    let (transaction, _) = history.begin(&[0, 0]);
    history.commit_asked(transaction, FIRST);
    poll(&mut history, Pass::Last, &[(0, 0, 1), (0, 1, 0)]);
    assert_eq!(history.finish().1.counts[&FaultKind::OutOfOrder], 1);
}

#[test]
fn what_nobody_wrote_is_a_stranger_and_takes_no_memory() {
    let mut history = History::new(2, 1);
    history.begin(&[0]);
    let strangers = [(0, 0, 7), (1, 0, 0), (0, u64::MAX, 0)];
    poll(&mut history, Pass::Along, &strangers);
    history.output(Pass::Along, 0, 0, None);
    assert_eq!(history.faults.counts[&FaultKind::Stranger], 4);
    assert_eq!(history.read_until(), [0, 0]);
}

#[test]
fn a_number_waits_for_its_output_whichever_is_read_first() {
    let mut history = History::new(2, 1);
    let (transaction, _) = history.begin(&[0, 1]);
    history.commit_asked(transaction, FIRST);
    history.output(Pass::Along, 0, 0, Some(1));
    poll(&mut history, Pass::Along, &[(0, 0, 0), (1, 0, 1)]);
    poll(&mut history, Pass::Along, &[(0, 0, 0)]);
    assert_eq!(history.waiting_for_output(), 1);
    history.output(Pass::Along, 0, 1, Some(0));
    assert_eq!(history.waiting_for_output(), 0);
}
