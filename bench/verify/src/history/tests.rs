//! Mutates a valid history in one way at a time. Each mutation must produce exactly its expected
//! fault.

use FaultKind::*;
use Step::*;

use super::*;

/// An event in the only partition, 1 ms after the previous one. Letters are records: lower case
/// from one producer, upper case from another. `?` is a record that was never sent.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Sent(char),
    Acked(char, u32),
    Rejected(char),
    /// Polled by the standalone consumer.
    Polled(usize, char),
    /// By a member of the group.
    Given(usize, char),
    Rebalance,
    End(usize),
    Commit(usize),
    CommitUnanswered(usize),
    Committed(usize),
}

const SOUND: [Step; 21] = [
    Sent('a'),
    Sent('b'),
    Sent('A'),
    Acked('a', 0),
    Acked('b', 1),
    Acked('A', 2),
    Polled(0, 'a'),
    Polled(1, 'b'),
    Polled(2, 'A'),
    Given(0, 'a'),
    Given(1, 'b'),
    Commit(2),
    Given(2, 'A'),
    Sent('c'),
    Acked('c', 3),
    End(4),
    Polled(3, 'c'),
    Rebalance,
    Committed(2),
    // Once more: it was not committed.
    Given(2, 'A'),
    Given(3, 'c'),
];
const SOUND_LOG: &str = "abAc";

/// A `|` in the log is where a new leader has begun.
fn play(acks: Acks, steps: &[Step], log: &str) -> History {
    let mut history = History::new(1, 2, acks);
    let has = |is: fn(&Step) -> bool| steps.iter().any(is);
    let alone = has(|it| matches!(it, Polled(..))).then(|| history.add_reader(ReaderKind::Alone));
    let member = has(|it| matches!(it, Given(..))).then(|| history.add_reader(ReaderKind::Member));
    let mut sent = std::collections::BTreeMap::new();
    for (millis, step) in (0..).zip(steps) {
        let at = Moment::from(Duration::from_millis(millis));
        match *step {
            Sent(name) => {
                sent.insert(name, history.send(name.is_uppercase().into(), 0, at));
            }
            Acked(name, offset) => {
                history.settle(sent[&name], Outcome::Acknowledged { offset, at });
            }
            Rejected(name) => history.settle(sent[&name], Outcome::Rejected),
            Polled(offset, name) | Given(offset, name) => {
                let reader = if matches!(step, Polled(..)) {
                    alone
                } else {
                    member
                };
                let reader = reader.expect("there is one for this step");
                history.poll(reader, (0, offset), sent.get(&name).copied(), at);
            }
            Rebalance => history.assign(member.expect("there is a member"), 0),
            End(end) => {
                let known = history.begin_end_offset_query(0);
                history.finish_end_offset_query(known, end, at);
            }
            Commit(offset) => {
                history.commit(0, offset);
                history.confirm_commit(0, offset);
            }
            CommitUnanswered(offset) => {
                history.commit(0, offset);
                history.mark_commit_in_doubt(0, offset);
            }
            Committed(offset) => {
                history.finish_committed_query(history.begin_committed_query(0), offset, at)
            }
        }
    }
    let mut offset = 0;
    for (epoch, names) in (0..).zip(log.split('|')) {
        for name in names.chars() {
            let epoch = Some(LeaderEpoch::new(epoch));
            history.find((0, offset), sent.get(&name).copied(), epoch);
            offset += 1;
        }
    }
    history
}

fn found_at(acks: Acks, steps: &[Step], log: &str) -> Vec<FaultKind> {
    let faults = play(acks, steps, log).evaluate().faults;
    faults.counts.into_keys().collect()
}

fn found(steps: &[Step], log: &str) -> Vec<FaultKind> {
    found_at(Acks::All, steps, log)
}

/// Checks the valid history with the last `old` step replaced by `new`.
fn mutated(old: Step, new: &[Step]) -> Vec<FaultKind> {
    let place = SOUND.iter().rposition(|it| *it == old);
    let place = place.expect("the sound history has this step");
    found(
        &[&SOUND[..place], new, &SOUND[place + 1..]].concat(),
        SOUND_LOG,
    )
}

#[test]
fn a_sound_history_has_no_fault() {
    let verdict = play(Acks::All, &SOUND, SOUND_LOG).evaluate();
    assert_eq!(verdict.faults, Faults::default());
    assert_eq!((verdict.acknowledged, verdict.in_the_log), (4, 4));
    assert_eq!(verdict.longest_wait, Duration::from_millis(3));
}

#[test]
fn a_record_without_a_response_may_be_there_or_not() {
    let steps = [Sent('a'), Sent('b'), Sent('A'), Acked('A', 1)];
    assert_eq!(found(&steps, "aA"), []);
    assert_eq!(found(&steps, "aAb"), []);
}

#[test]
fn an_acknowledged_record_that_a_new_leader_lacks_is_lost() {
    let steps = [Sent('a'), Acked('a', 0), Sent('b'), Acked('b', 0)];
    assert_eq!(found(&steps, "b"), [Lost]);
    assert_eq!(found_at(Acks::Leader, &steps, "b"), [Lost]);
}

#[test]
fn a_record_that_was_read_and_is_gone_is_lost_though_never_acknowledged() {
    assert_eq!(found(&[Sent('a'), Polled(0, 'a')], ""), [Lost, EndWentBack]);
}

#[test]
fn a_retry_that_is_written_again_is_a_duplicate_unless_the_producer_had_no_id() {
    let steps = [Sent('a'), Acked('a', 1)];
    assert_eq!(found(&steps, "aa"), [Duplicate]);
    let verdict = play(Acks::Leader, &steps, "aa").evaluate();
    assert_eq!(
        (verdict.faults.is_empty(), verdict.written_again),
        (true, 1)
    );
}

#[test]
fn records_of_a_producer_that_changed_places_are_out_of_order() {
    let steps = [Sent('a'), Sent('b'), Acked('a', 1), Acked('b', 0)];
    assert_eq!(found(&steps, "ba"), [OutOfOrder]);
}

#[test]
fn an_acknowledgement_with_offset_zero_by_default_is_inconsistent() {
    assert_eq!(
        mutated(Acked('c', 3), &[Acked('c', 0)]),
        [InconsistentOffsets]
    );
}

#[test]
fn two_readers_that_find_different_records_at_one_offset_are_inconsistent() {
    assert_eq!(
        mutated(Given(3, 'c'), &[Given(3, 'b')]),
        [InconsistentOffsets]
    );
}

#[test]
fn a_read_of_what_the_next_leader_overwrites_is_inconsistent() {
    let steps = [Sent('a'), Sent('A'), Polled(0, 'a'), Acked('A', 0)];
    assert_eq!(found(&steps, "A"), [InconsistentOffsets]);
}

#[test]
fn a_rejected_record_in_the_log_is_an_aborted_read() {
    assert_eq!(mutated(Acked('c', 3), &[Rejected('c')]), [AbortedRead]);
}

#[test]
fn what_nobody_has_sent_is_a_stranger() {
    assert_eq!(mutated(Polled(3, 'c'), &[Polled(3, '?')]), [Stranger]);
    assert_eq!(found(&[Sent('a')], "a?"), [Stranger]);
    assert_eq!(found(&[Sent('a'), Polled(1 << 40, 'a')], ""), [Stranger]);
}

#[test]
fn a_reader_that_is_given_an_offset_again_went_back() {
    assert_eq!(
        mutated(Polled(3, 'c'), &[Polled(2, 'A'), Polled(3, 'c')]),
        [PollWentBack]
    );
    assert_eq!(mutated(Rebalance, &[]), [PollWentBack]);
}

#[test]
fn a_reader_that_is_not_given_an_offset_skipped() {
    assert_eq!(mutated(Polled(1, 'b'), &[]), [PollSkipped]);
}

#[test]
fn a_group_that_goes_on_behind_what_it_was_given_skipped() {
    let steps = [Sent('a'), Sent('b'), Given(1, 'b')];
    assert_eq!(found(&steps, "ab"), [Skipped]);
    assert_eq!(mutated(Committed(2), &[Committed(3)]), [Skipped]);
}

#[test]
fn a_record_that_never_reaches_a_reader_is_unseen() {
    assert_eq!(mutated(Polled(3, 'c'), &[]), [Unseen]);
    assert_eq!(mutated(Given(3, 'c'), &[]), [Unseen]);
}

#[test]
fn an_end_that_a_deposed_leader_reports_went_back() {
    assert_eq!(mutated(End(4), &[End(4), End(3)]), [EndWentBack]);
    assert_eq!(mutated(End(4), &[End(3)]), [EndWentBack]);
    assert_eq!(mutated(End(4), &[End(5)]), [EndWentBack]);
    // One replica's acknowledgement is ahead of the end.
    assert_eq!(
        found_at(Acks::Leader, &[Sent('a'), Acked('a', 0), End(0)], "a"),
        []
    );
}

#[test]
fn an_election_excuses_no_end_below_an_acknowledgement_or_a_poll() {
    let acknowledged = [Acked('a', 0), Acked('b', 1)];
    let polled = [Polled(0, 'a'), Polled(1, 'b')];
    for [first, second] in [acknowledged, polled] {
        for log in ["ab", "a|b", "|ab"] {
            let steps = |end| [Sent('a'), Sent('b'), first, second, End(end)];
            assert_eq!(found(&steps(1), log), [EndWentBack], "{log}");
            assert_eq!(found(&steps(2), log), [], "{log}");
        }
    }
}

#[test]
fn an_end_may_lack_what_was_acknowledged_after_the_request() {
    let at = Moment::from(Duration::ZERO);
    let mut history = History::new(1, 1, Acks::All);
    let record = history.send(0, 0, at);
    let query = history.begin_end_offset_query(0);
    history.settle(record, Outcome::Acknowledged { offset: 0, at });
    history.finish_end_offset_query(query, 0, at);
    assert!(history.faults().is_empty());
}

#[test]
fn the_last_reader_waits_for_what_the_leader_alone_has_acknowledged() {
    let history = play(Acks::Leader, &[Sent('a'), Acked('a', 0)], "");
    assert!(history.is_acknowledged_beyond(&[0]));
    assert!(!history.is_acknowledged_beyond(&[1]));
}

#[test]
fn a_commit_that_a_new_coordinator_lacks_is_lost() {
    assert_eq!(mutated(Committed(2), &[Committed(0)]), [CommitLost]);
}

#[test]
fn a_member_that_begins_below_a_confirmed_commit_shows_that_it_is_lost() {
    assert_eq!(mutated(Committed(2), &[Given(1, 'b')]), [CommitLost]);
}

#[test]
fn a_commit_without_a_response_may_arrive_late() {
    assert_eq!(
        found(&[CommitUnanswered(1), Commit(2), Committed(1)], ""),
        []
    );
}

#[test]
fn a_record_before_one_that_was_there_when_it_was_sent_makes_a_cycle() {
    let acknowledged = [Sent('a'), Acked('a', 1), Sent('A'), Acked('A', 0)];
    assert_eq!(found(&acknowledged, "Aa"), [Cycle]);
    let read = [Sent('a'), Given(1, 'a'), Sent('A')];
    assert_eq!(found(&read, "Aa"), [Skipped, Cycle]);
    let side_by_side = [Sent('a'), Sent('A'), Acked('a', 1), Acked('A', 0)];
    assert_eq!(found(&side_by_side, "Aa"), []);
}

#[test]
fn the_wait_after_a_kill_ends_with_a_record_that_was_sent_after_it() {
    let history = play(Acks::All, &SOUND, SOUND_LOG);
    let after = |millis| history.wait_after(0, Duration::from_millis(millis).into());
    assert_eq!(after(3), Some(Duration::from_millis(11)));
    assert_eq!(after(14), None);
}
