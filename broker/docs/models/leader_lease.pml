/* The leader lease (decision 26), for the model checker Spin:
 *
 *     spin -run leader_lease.pml                      errors: 0
 *     spin -DNO_LEASE_WAIT -run leader_lease.pml      errors: 1, as with each of the rules that can be left out below
 *
 * Three brokers are the voters, and the ISR of one partition. Each entry of the metadata log is a leader
 * epoch. Any broker may pause for any time, and the controller may elect anybody at any time.
 *
 * A request and its responses are one step. That is the worst case: a lease counts from the request, and a later response
 * confirms less. Clocks run alike; the code makes the lease wait longer by their drift. Sets that change, of voters
 * or of replicas, are left to the simulation.
 *
 * Checked: once a leader has served a ListOffsets or coordinator request, no earlier one does.
 */

#define BROKERS 3
#define EPOCHS  3
#define LEASE   1

byte leader[EPOCHS];      /* epoch 0 is broker 0's */
bool transferred[EPOCHS];
byte proposed, committed;
bool is_transfer_sent[EPOCHS];  /* on its way to the controller, for ever */

byte holds[BROKERS];      /* the last entry in each voter's log */
byte applied[BROKERS];
byte read_index[BROKERS];    /* what the last majority held, */
byte by_voters[BROKERS];  /* and the time left of that lease */
byte by_replicas[BROKERS];
byte lease_wait[BROKERS];
byte last_served;

#define NEXT(b, n)  ((b + n) % BROKERS)
#define LARGER(a, b) (a > b -> a : b)
#define LEADS(b)    (leader[applied[b]] == b)
#define LESS(time)  time = (time > 0 -> time - 1 : 0)

#ifdef NO_APPLYING
#define HAS_QUORUM_LEASE(b) (by_voters[b] > 0)
#else
#define HAS_QUORUM_LEASE(b) (by_voters[b] > 0 && applied[b] >= read_index[b])
#endif

#ifdef LEASE_AFTER_TRANSFER
#define HAS_LEASE(b) (HAS_QUORUM_LEASE(b) || by_replicas[b] > 0)
#else
#define HAS_LEASE(b) ((HAS_QUORUM_LEASE(b) || by_replicas[b] > 0) && !is_transfer_sent[applied[b]])
#endif

#ifdef NO_LEASE_WAIT
#define LEASE_WAIT 0
#else
#define LEASE_WAIT LEASE
#endif

#ifdef TRANSFER_WHILE_WAITING
#define MAY_TRANSFER(b) true
#else
#define MAY_TRANSFER(b) (lease_wait[b] == 0)
#endif

#define CONFIRMS(replica, b) (applied[replica] == applied[b])
#ifdef ONE_REPLICA
#define IS_CONFIRMED(b) (CONFIRMS(NEXT(b, 1), b) || CONFIRMS(NEXT(b, 2), b))
#else
#define IS_CONFIRMED(b) (CONFIRMS(NEXT(b, 1), b) && CONFIRMS(NEXT(b, 2), b))
#endif

inline ask(one, other) {
    read_index[_pid] = LARGER(holds[one], holds[other]);
    by_voters[_pid] = LEASE
}

inline propose(is_transferred) {
    proposed++;
    leader[proposed] = _pid;
    transferred[proposed] = is_transferred
}

active [BROKERS] proctype broker() {
    do
    :: d_step { holds[_pid] < proposed -> holds[_pid] = proposed }
    :: d_step { applied[_pid] < committed && applied[_pid] < holds[_pid] ->
            applied[_pid] = (committed < holds[_pid] -> committed : holds[_pid]);
            by_replicas[_pid] = 0;
            lease_wait[_pid] = (LEADS(_pid) && !transferred[applied[_pid]] -> LEASE_WAIT : 0) }
    :: d_step { ask(0, 1) }
    :: d_step { ask(0, 2) }
    :: d_step { ask(1, 2) }
    :: d_step { LEADS(_pid) && IS_CONFIRMED(_pid) -> by_replicas[_pid] = LEASE }
    :: d_step { LEADS(_pid) && MAY_TRANSFER(_pid) -> is_transfer_sent[applied[_pid]] = true }
    :: d_step { LEADS(_pid) && HAS_LEASE(_pid) && lease_wait[_pid] == 0 ->
            assert(applied[_pid] >= last_served);
            last_served = applied[_pid] }
    /* The controller makes this broker the leader. */
    :: d_step { proposed == committed && proposed < EPOCHS - 1 -> propose(false) }
    :: d_step { proposed == committed && proposed < EPOCHS - 1 && is_transfer_sent[committed] -> propose(true) }
    od
}

active proctype world() {
    byte b;
    do
    :: d_step { (holds[0] == proposed) + (holds[1] == proposed) + (holds[2] == proposed) >= 2 -> committed = proposed }
    :: d_step {
            for (b : 0 .. BROKERS - 1) { LESS(by_voters[b]); LESS(by_replicas[b]); LESS(lease_wait[b]) }
            b = 0 }
    od
}
