/*
 * The comparison by which two members find that they use different copies of a witness's record
 * (replica/core/witnesscheck.go). check.sh runs it. witness.pml assumes a single record.
 *
 * Properties:
 *
 *   shared_record_stays_valid   members that share a record never invalidate it
 *   one_copy_votes              once a check has run and the members have compared their records,
 *                               at most one copy is valid, unless the copies are identical
 *   check_separates_copies      a single check makes identical copies differ
 *
 * A record is its sequence number and one bit of content. A load may return any record that is not
 * older than the member has seen, as the cache of a network file system can. Announcements may be
 * delayed, and only the latest matters. With -DCOPY, the second member moves to a copy at any time.
 */

#define WRITES 5

/* Traps: deliberate bugs, selected with -DTRAP=NAME. */
#define TRUST_LOAD 1      /* a member invalidates the record without a conditional write */
#define SEQUENCE_ONLY 2   /* records with the same sequence number are taken to be the same */
#define CHECK_ONLY_READS 3 /* a check does not write */
#ifndef TRAP
#define TRAP 0
#endif

/* A record is twice its sequence number, plus its content. */
#define SEQUENCE(r) ((r) >> 1)
#define PRECEDES(a, b) (SEQUENCE(a) < SEQUENCE(b) || \
	SEQUENCE(a) == SEQUENCE(b) && (a) != (b) && TRAP != SEQUENCE_ONLY)

byte store[2] = 2;    /* the original and the copy */
byte previous[2] = 2; /* what a cache may still return */
bit invalid[2];
bit uses[2];          /* the store of each member */
byte seen[2] = 2;     /* the newest record that each member has seen */
byte claim[2];        /* the record that its peer has announced */
byte checks;          /* since the copy was made; at most 2 */

#define mine uses[_pid]
#define COMPARED(m) (seen[m] == store[uses[m]] && claim[m] == seen[1 - m] && \
	!PRECEDES(seen[m], claim[m]))

hidden byte shared_record_stays_valid, one_copy_votes, check_separates_copies;

inline write(content) {
	if
	:: TRAP != CHECK_ONLY_READS ->
		previous[mine] = store[mine];
		store[mine] = 2 * (SEQUENCE(store[mine]) + 1) + content;
		seen[_pid] = store[mine]
	:: else
	fi;
	checks = (uses[1] && checks < 2 -> checks + 1 : checks)
}

#define MAY_WRITE (!invalid[mine] && seen[_pid] == store[mine] && SEQUENCE(store[mine]) < WRITES)

active [2] proctype member() {
end:
	do
	:: atomic {
		if
		:: !invalid[mine] -> seen[_pid] = store[mine]
		:: !invalid[mine] && seen[_pid] < previous[mine] -> seen[_pid] = previous[mine]
		:: !invalid[mine] -> claim[1 - _pid] = seen[_pid]
		:: MAY_WRITE && !PRECEDES(seen[_pid], claim[_pid]) -> write(0)
		:: MAY_WRITE && !PRECEDES(seen[_pid], claim[_pid]) -> write(1)
		:: PRECEDES(seen[_pid], claim[_pid]) && (seen[_pid] == store[mine] || TRAP == TRUST_LOAD) ->
			invalid[mine] = 1
#ifdef COPY
		:: _pid == 1 && !uses[1] ->
			uses[1] = 1; store[1] = store[0]; previous[1] = store[0]; invalid[1] = invalid[0]
#endif
		fi;
		d_step {
			shared_record_stays_valid = uses[1] || !invalid[0];
			assert(shared_record_stays_valid);
			one_copy_votes = !uses[1] || invalid[0] || invalid[1] || store[0] == store[1] ||
				!COMPARED(0) || !COMPARED(1);
			assert(one_copy_votes);
			check_separates_copies = checks != 1 || store[0] != store[1];
			assert(check_separates_copies)
		}
	}
	od
}
