/* Certainty of leaders (decision 26), for the model checker Spin:
 *
 *     spin -run leader_lease.pml                      errors: 0
 *     spin -DNO_QUIET -run leader_lease.pml           errors: 1, as with each of the rules that can be left out below
 *
 * Three brokers are the voters, and the in-sync replicas of one partition. Each entry of the metadata log is a leader
 * epoch. Any broker may stand still for any time, and the controller may elect anybody at any time.
 *
 * A question and its answers are one step. That is the worst case: a lease counts from the question, and a later answer
 * vouches for less. Clocks run alike; the code makes the quiet longer by what they may differ. Sets that change, of voters
 * or of replicas, are left to the simulation.
 *
 * Checked: once a leader has spoken (told an offset, or coordinated), no earlier one speaks.
 */

#define BROKERS 3
#define EPOCHS  3
#define LEASE   1

byte leader[EPOCHS];      /* epoch 0 is broker 0's */
bool handed[EPOCHS];
byte proposed, committed;
bool is_offered[EPOCHS];  /* on its way to the controller, for ever */

byte holds[BROKERS];      /* the last entry in each voter's log */
byte applied[BROKERS];
byte vouched[BROKERS];    /* what the last majority held, */
byte by_voters[BROKERS];  /* and the time left of that lease */
byte by_rivals[BROKERS];
byte quiet[BROKERS];
byte spoken;

#define NEXT(b, n)  ((b + n) % BROKERS)
#define LARGER(a, b) (a > b -> a : b)
#define LEADS(b)    (leader[applied[b]] == b)
#define LESS(time)  time = (time > 0 -> time - 1 : 0)

#ifdef NO_APPLYING
#define IS_FRESH(b) (by_voters[b] > 0)
#else
#define IS_FRESH(b) (by_voters[b] > 0 && applied[b] >= vouched[b])
#endif

#ifdef CERTAIN_AFTER_OFFER
#define IS_CERTAIN(b) (IS_FRESH(b) || by_rivals[b] > 0)
#else
#define IS_CERTAIN(b) ((IS_FRESH(b) || by_rivals[b] > 0) && !is_offered[applied[b]])
#endif

#ifdef NO_QUIET
#define QUIET 0
#else
#define QUIET LEASE
#endif

#ifdef OFFER_WHILE_QUIET
#define MAY_OFFER(b) true
#else
#define MAY_OFFER(b) (quiet[b] == 0)
#endif

#define CONFIRMS(rival, b) (applied[rival] == applied[b])
#ifdef ONE_RIVAL
#define IS_CONFIRMED(b) (CONFIRMS(NEXT(b, 1), b) || CONFIRMS(NEXT(b, 2), b))
#else
#define IS_CONFIRMED(b) (CONFIRMS(NEXT(b, 1), b) && CONFIRMS(NEXT(b, 2), b))
#endif

inline ask(one, other) {
    vouched[_pid] = LARGER(holds[one], holds[other]);
    by_voters[_pid] = LEASE
}

inline propose(is_handed) {
    proposed++;
    leader[proposed] = _pid;
    handed[proposed] = is_handed
}

active [BROKERS] proctype broker() {
    do
    :: d_step { holds[_pid] < proposed -> holds[_pid] = proposed }
    :: d_step { applied[_pid] < committed && applied[_pid] < holds[_pid] ->
            applied[_pid] = (committed < holds[_pid] -> committed : holds[_pid]);
            by_rivals[_pid] = 0;
            quiet[_pid] = (LEADS(_pid) && !handed[applied[_pid]] -> QUIET : 0) }
    :: d_step { ask(0, 1) }
    :: d_step { ask(0, 2) }
    :: d_step { ask(1, 2) }
    :: d_step { LEADS(_pid) && IS_CONFIRMED(_pid) -> by_rivals[_pid] = LEASE }
    :: d_step { LEADS(_pid) && MAY_OFFER(_pid) -> is_offered[applied[_pid]] = true }
    :: d_step { LEADS(_pid) && IS_CERTAIN(_pid) && quiet[_pid] == 0 ->
            assert(applied[_pid] >= spoken);
            spoken = applied[_pid] }
    /* The controller makes this broker the leader. */
    :: d_step { proposed == committed && proposed < EPOCHS - 1 -> propose(false) }
    :: d_step { proposed == committed && proposed < EPOCHS - 1 && is_offered[committed] -> propose(true) }
    od
}

active proctype world() {
    byte b;
    do
    :: d_step { (holds[0] == proposed) + (holds[1] == proposed) + (holds[2] == proposed) >= 2 -> committed = proposed }
    :: d_step {
            for (b : 0 .. BROKERS - 1) { LESS(by_voters[b]); LESS(by_rivals[b]); LESS(quiet[b]) }
            b = 0 }
    od
}
