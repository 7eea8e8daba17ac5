/*
 * Raft with a witness, for the Spin model checker. check.sh runs it, and
 * docs/internals/decisions/0022-witness.md explains the protocol and lists the results.
 *
 * Properties, checked after every step:
 *
 *   one_leader_per_term   election safety
 *   leader_has_commits    every later leader has every committed entry
 *   no_stale_read         a leader cannot confirm a read once a later leader exists
 *
 * The model has no clocks and no message queues. It allows every schedule instead:
 *
 *   - Any member may campaign at any time, and a leader may engage or release at any time. That
 *     covers timeouts, pre-votes, CheckQuorum, leadership transfers and wrong failure reports.
 *   - A member may receive any prefix of the log of any leader, past or present, at any time, or
 *     never. That covers partitions and lost, delayed, duplicated and reordered messages.
 *   - A vote or acknowledgment counts as soon as it is sent. No step is ever forced, so that
 *     includes the runs in which it arrives late.
 *   - A member syncs before it votes or acknowledges. Only a leader has unsynced entries, which it
 *     replicates in parallel with its own sync. It loses them whenever it leaves its term, as in a
 *     power failure. To leave without a crash, it syncs first.
 *   - A write to a witness stays in transit for any time, even after its sender has given up or
 *     crashed. It takes effect only if no other write has since the sender loaded the record, and
 *     the sender may or may not learn that it did.
 *   - With -DCHECKS, any member may rewrite the record at any time, and a leader may advance its
 *     mark. With -DREVERT_BESIDE_PEER or -DREVERT_ALONE, all members stop once, and one loses the
 *     end of its log. It keeps its term and vote.
 *   - A configuration takes effect on a member when the member applies it, as in etcd's Raft.
 */

/* Bounds. */
#ifndef TERMS
#define TERMS 3 /* at most 5 */
#endif
#ifndef ENTRIES
#define ENTRIES 3 /* in a log; at most 5 */
#endif

/*
 * Clusters. A configuration is a set of voters, and a joint one has a second, outgoing set.
 * Configuration k+1 results from the change that follows configuration k.
 */
#define A 1
#define B 2
#define C 4
#define D 8
#define W 16
#define X 32 /* a second witness */

#if defined(TWO)
#define N 2
#define CHANGES 0
#define INCOMING(k) (A|B|W)
#define OUTGOING(k) 0
#define SYMMETRIC
#elif defined(TWO_PLUS_TWO)
#define N 4
#define CHANGES 0
#define INCOMING(k) (A|B|C|D|W)
#define OUTGOING(k) 0
#define SYMMETRIC
#elif defined(ADD_AND_REMOVE_WITNESS)
#define N 2
#define CHANGES 2
#define INCOMING(k) (k == 1 -> (A|B|W) : (A|B))
#define OUTGOING(k) 0
#define SYMMETRIC
#elif defined(REPLACE_WITNESS)
#define N 2
#define CHANGES 2
#define INCOMING(k) (k == 0 -> (A|B|W) : (A|B|X))
#define OUTGOING(k) (k == 1 -> (A|B|W) : 0)
#define WITNESSES 2
#define SYMMETRIC
#elif defined(REPLACE_MEMBER)
#define N 3
#define CHANGES 2
#define INCOMING(k) (k == 0 -> (A|B|W) : (A|C|W))
#define OUTGOING(k) (k == 1 -> (A|B|W) : 0)
#elif defined(SHRINK)
#define N 2
#define CHANGES 2
#define INCOMING(k) (k == 0 -> (A|B|W) : A)
#define OUTGOING(k) (k == 1 -> (A|B|W) : 0)
#elif defined(GROW)
#define N 3
#define CHANGES 2
#define INCOMING(k) (k == 0 -> (A|B|W) : (A|B|C))
#define OUTGOING(k) (k == 1 -> (A|B|W) : 0)
#elif defined(RESUME_ON_PROMOTION)
#define N 2
#define CHANGES 2
#define INCOMING(k) (k == 0 -> A : (A|B|W))
#define OUTGOING(k) (k == 1 -> A : 0)
#elif defined(RESUME_ON_REMOVAL)
#define N 3
#define CHANGES 2
#define INCOMING(k) (k == 0 -> (A|B|C) : (A|B|W))
#define OUTGOING(k) (k == 1 -> (A|B|C) : 0)
#else
#error "select a cluster, for example with -DTWO"
#endif
#ifndef WITNESSES
#define WITNESSES 1
#endif

/* Traps: deliberate bugs, selected with -DTRAP=NAME. Each must violate a property. */
#define COUNT_UNSYNCED 1      /* the witness is counted beyond the leader's durable index */
#define UNKNOWN_IS_ENGAGED 2  /* a write with an unknown outcome counts as engaged */
#define READ_UNENGAGED 3      /* the witness confirms reads although it is not engaged */
#define WIPED_IS_EXEMPT 4     /* a member that lost its disk inherits the exemption */
#define PEER_TAKES_OVER 5     /* an engaged witness votes for a log that reaches the old mark */
#define UNCONDITIONAL_WRITE 6 /* the store ignores the condition of a write */
#define RECREATE 7            /* a deleted record is created again */
#define ROLLBACK 8            /* the store returns to the previous record, unnoticed */
#define COUNT_WHILE_RELEASING 9 /* the leader counts the witness until the release is written */
#define ENGAGE_WITHOUT_WRITE 10 /* the leader trusts a record that shows its own engagement */
#define LOW_MARK 11             /* a release omits entries for which the witness was counted */
#define CHECK_ENGAGES 12        /* a member that rewrites an engaged record counts as engaged */
#define CHECK_RELEASES 13       /* a leader's check replaces an engagement that it still counts */
#define IGNORE_PEER 14          /* the witness votes although a reachable member has more */
#define CHECK_KEEPS_MARK 15     /* a leader's check does not advance the mark */
#ifndef TRAP
#define TRAP 0
#endif

#ifdef REVERT_ALONE
#define CHECKS
#define KEEPS_MARK true
#else
#define KEEPS_MARK (TRAP == PEER_TAKES_OVER)
#endif

#define HAS(set, i) (((set) >> (i)) & 1)
#define SIZE(s) (HAS(s,0) + HAS(s,1) + HAS(s,2) + HAS(s,3) + HAS(s,4) + HAS(s,5))
#define MAJORITY(voters, of) (2 * SIZE((voters) & (of)) > SIZE(of))
#define WITNESS(w) (4 + (w)) /* its bit in a set */
#define IS_VOTER(i, k) HAS(INCOMING(k) | OUTGOING(k), i)
#define AT_LEAST(term1, index1, term2, index2) \
	((term1) > (term2) || (term1) == (term2) && (index1) >= (index2))

/* The log of each term's leader. An entry is twice its term, plus 1 for a configuration change. */
byte history[(TERMS + 1) * (ENTRIES + 1)];
#define ENTRY(t, i) history[(t) * (ENTRIES + 1) + (i)]
byte length[TERMS + 1];    /* 0 if the term has had no leader */
byte committed[TERMS + 1]; /* the commit index that the term's leader has reached */

#define FOLLOWER 0
#define CANDIDATE 1
#define LEADER 2

typedef Member {
	/* On disk. By log matching, the log is the first lastIndex entries of lastTerm's history. */
	unsigned term : 3;
	unsigned lastTerm : 3;
	unsigned lastIndex : 3;
	bit voted; /* in term */
	bit wiped; /* has lost its disk: the other members reject it (R24), but a witness cannot */

	/* In memory; cleared when the member leaves its term. */
	unsigned role : 2;
	unsigned config : 2;  /* the configuration that it has applied */
	unsigned votes : 6;   /* candidate: the voters that have voted for it */
	unsigned engaged : 2; /* the witnesses in whose name it may respond */
	unsigned readers : 6; /* leader: the voters that confirmed it after a later leader's election */
	byte match[4 + WITNESSES] /* leader: the entries that each voter has acknowledged */
};
Member member[N];
#define me member[_pid]

typedef Record {
	unsigned term : 3;
	unsigned holder : 2;
	bit engaged;
	unsigned markTerm : 3;
	unsigned markIndex : 3
};
Record record[WITNESSES];
#if TRAP == ROLLBACK
Record previous;
#endif

/*
 * Any number of writes can be in transit, but at most one per version of a record takes effect. The
 * model therefore decides when a write is sent whether it is that one, and keeps no others.
 */
typedef Write {
	Record value; /* value.term is 0 if there is no such write */
	unsigned sender : 2;
	bit awaited; /* the sender is still waiting for the outcome */
	unsigned checked : 3 /* for a leader's check, its commit index */
};
Write transit[WITNESSES];

byte checkedIndex; /* the commit index at the last check of a leader that took effect */
bit reverted;      /* a member has been reverted */

/* Scratch variables of one step. */
hidden byte i, j, k, l, set, half, newest, changes;
hidden byte is_quorum, one_leader_per_term, leader_has_commits, no_stale_read;

inline copy(to, from) {
	to.term = from.term; to.holder = from.holder; to.engaged = from.engaged;
	to.markTerm = from.markTerm; to.markIndex = from.markIndex
}

inline erase(rec) {
	rec.term = 0; rec.holder = 0; rec.engaged = 0; rec.markTerm = 0; rec.markIndex = 0
}

inline quorum(voters, inForce) {
	half = INCOMING(inForce);
	is_quorum = MAJORITY(voters, half);
	half = OUTGOING(inForce);
	is_quorum = is_quorum && (half == 0 || MAJORITY(voters, half))
}

/* count_changes sets changes to the number of configuration changes in a log. */
inline count_changes(logTerm, logIndex) {
	changes = 0;
	for (k : 1 .. logIndex) { changes = changes + (ENTRY(logTerm, k) & 1) }
}

/* give_up stops waiting for the member's write to a witness. */
inline give_up(called) {
	transit[called].awaited = transit[called].awaited && transit[called].sender != _pid
}

/* follow makes the member a follower in newTerm. It forgets everything that is not on disk. */
inline follow(newTerm) {
	me.voted = (newTerm == me.term && me.voted);
	me.term = newTerm;
	me.role = FOLLOWER; me.config = 0; me.votes = 0; me.engaged = 0; me.readers = 0;
	for (k : 0 .. 3 + WITNESSES) { me.match[k] = 0 }
	for (k : 0 .. WITNESSES - 1) { give_up(k) }
}

/*
 * send starts a write to witness a that is conditional on its current record, and that can take
 * effect only if b is set. An engaged record needs a mark only against a reverted disk, so the
 * model otherwise omits it.
 */
inline send(isEngaged, logTerm, logIndex) {
	give_up(a);
	if
	:: b && transit[a].value.term == 0 ->
		transit[a].sender = _pid; transit[a].awaited = 1;
		transit[a].value.term = me.term; transit[a].value.engaged = isEngaged;
		transit[a].value.holder = (isEngaged -> _pid : 0);
		transit[a].value.markTerm = (isEngaged && !KEEPS_MARK -> 0 : logTerm);
		transit[a].value.markIndex = (isEngaged && !KEEPS_MARK -> 0 : logIndex)
	:: b && transit[a].value.term != 0 && TRAP == UNCONDITIONAL_WRITE && isEngaged ->
		/* This write succeeds at once, and so will the one in transit. */
		erase(record[a]);
		record[a].term = me.term; record[a].engaged = 1; record[a].holder = _pid;
		me.engaged = me.engaged | 1 << a
	:: else
	fi;
	me.engaged = me.engaged | (TRAP == UNKNOWN_IS_ENGAGED && isEngaged) << a
}

/* land makes the write to witness a take effect. If b is set, its sender learns of it. */
inline land() {
	l = transit[a].sender;
#if TRAP == ROLLBACK
	copy(previous, record[a]);
#endif
	copy(record[a], transit[a].value);
	if
	:: b && record[a].engaged -> member[l].engaged = member[l].engaged | 1 << a
	:: b && !record[a].engaged -> member[l].engaged = member[l].engaged & ~(1 << a)
	:: else
	fi;
	checkedIndex = (transit[a].checked > checkedIndex -> transit[a].checked : checkedIndex);
	erase(transit[a].value); transit[a].sender = 0; transit[a].awaited = 0; transit[a].checked = 0
}

/* The witness's voting rule: (*witness).grants in replica/core/witnessvote.go. */
#define REACHES_MARK(r) AT_LEAST(me.lastTerm, me.lastIndex, r.markTerm, r.markIndex)
#define IS_HOLDER(r) (r.holder == _pid && (!me.wiped || reverted || TRAP == WIPED_IS_EXEMPT))
#define GRANTS(r) (REACHES_MARK(r) && \
	(me.term == r.term && IS_HOLDER(r) || me.term > r.term && \
		(!r.engaged || me.lastTerm > r.term || IS_HOLDER(r) || \
		r.holder != _pid && HAS(me.votes, r.holder) || TRAP == PEER_TAKES_OVER)))

/* (*witnesses).peerIsAhead, for two members. Without a reverted disk, safety does not need it. */
#define PEER member[1 - _pid % 2]
#if defined(REVERT_BESIDE_PEER) && TRAP != IGNORE_PEER
#define PEER_IS_AHEAD (reverted && \
	!AT_LEAST(me.lastTerm, me.lastIndex, PEER.lastTerm, PEER.lastIndex))
#else
#define PEER_IS_AHEAD false
#endif

/* win makes candidate l the leader if it has a quorum. */
inline win() {
	set = member[l].votes | member[l].engaged << 4;
	quorum(set, member[l].config);
	if
	:: is_quorum && member[l].lastIndex < ENTRIES ->
		i = member[l].term;
		one_leader_per_term = length[i] == 0;
		assert(one_leader_per_term);
		for (k : 1 .. member[l].lastIndex) { ENTRY(i, k) = ENTRY(member[l].lastTerm, k) }
		length[i] = member[l].lastIndex + 1;
		ENTRY(i, length[i]) = 2 * i;
		member[l].role = LEADER; member[l].votes = 0
	:: else
	fi;
	if /* checked here as well, because a leader with a full log is not recorded in history */
	:: is_quorum -> has_commits(member[l].term, member[l].lastTerm, member[l].lastIndex)
	:: else
	fi
}

/* has_commits checks that a leader's log has the entries that were committed in earlier terms. */
inline has_commits(leaderTerm, logTerm, logIndex) {
	for (k : 1 .. leaderTerm - 1) {
		leader_has_commits = committed[k] == 0 ||
			committed[k] <= logIndex && ENTRY(logTerm, committed[k]) == ENTRY(k, committed[k]);
		assert(leader_has_commits)
	}
}

/* commit counts leader l's engaged witnesses and advances its commit index. */
inline commit() {
	i = member[l].term;
	member[l].match[l] = (member[l].lastTerm == i -> member[l].lastIndex : 0);
	for (k : 0 .. WITNESSES - 1) {
		if
		:: HAS(member[l].engaged, k) -> member[l].match[WITNESS(k)] =
			(TRAP == COUNT_UNSYNCED -> length[i] : member[l].match[l])
		:: else
		fi
	}
	for (j : committed[i] + 1 .. length[i]) {
		set = 0;
		for (k : 0 .. 3 + WITNESSES) { set = set | (member[l].match[k] >= j) << k }
		quorum(set, member[l].config);
		committed[i] = (is_quorum && ENTRY(i, j) >> 1 == i -> j : committed[i])
	}
	for (k : 0 .. N - 1) { /* saves states: acknowledgments of committed entries are irrelevant */
		member[l].match[k] = (member[l].match[k] > committed[i] -> member[l].match[k] : 0)
	}
}

/* read tries a read on leader l that began when a later leader was elected. */
inline read() {
	set = member[l].readers | (TRAP == READ_UNENGAGED -> W : member[l].engaged << 4);
	for (k : 0 .. N - 1) {
		set = set | (member[k].term <= member[l].term && !member[k].wiped) << k
	}
	member[l].readers = set;
	quorum(set, member[l].config);
	no_stale_read = !is_quorum || committed[member[l].term] == 0;
	assert(no_stale_read)
}

/* settle performs the elections and commits that a step has enabled, and checks the properties. */
inline settle() {
	for (l : 0 .. N - 1) {
		if
		:: member[l].role == CANDIDATE -> win()
		:: else
		fi
	}
	newest = 0;
	for (j : 1 .. TERMS) { newest = (length[j] != 0 -> j : newest) }
	for (l : 0 .. N - 1) {
		if
		:: member[l].role == LEADER ->
			commit();
			if
			:: member[l].term < newest -> read()
			:: else
			fi
		:: else
		fi
	}
	for (j : 2 .. TERMS) {
		if
		:: length[j] != 0 -> has_commits(j, j, length[j])
		:: else
		fi
	}
}

/* revert cuts this member's log, if all members have stopped. */
inline revert() {
	set = b;
	if
	:: !b ->
		set = true; /* the peer must have every committed entry */
		for (k : 1 .. TERMS) {
			set = set && (committed[k] == 0 || committed[k] <= PEER.lastIndex &&
				ENTRY(PEER.lastTerm, committed[k]) == ENTRY(k, committed[k]))
		}
	:: else
	fi;
	if
	:: set && me.role == FOLLOWER && PEER.role == FOLLOWER ->
		reverted = 1; me.wiped = b;
		me.lastTerm = ENTRY(me.lastTerm, a) >> 1; me.lastIndex = a
	:: else
	fi
}

mtype = {
	Campaign, Vote, Receive, Propose, Sync, Apply, Wipe,
	RequestVote, Engage, Release, Land, Damage, Rewrite, Check, Stop, Revert
};

#ifdef SYMMETRIC /* the members are interchangeable, so let them take their first steps in order */
#define PREDECESSOR member[(_pid + N - 1) % N]
#define MAY_START (_pid == 0 || PREDECESSOR.term > 0 || PREDECESSOR.wiped)
#else
#define MAY_START true
#endif
#define OFFER(condition, what, first, second) \
	:: d_step { condition -> action = what; a = first; b = second }
#define MAY_VOTE(c) (c < N && c != _pid && MAY_START && member[c % N].role == CANDIDATE && \
	!me.wiped && !member[c % N].wiped && IS_VOTER(_pid, member[c % N].config) && \
	(member[c % N].term > me.term || member[c % N].term == me.term && !me.voted) && \
	AT_LEAST(member[c % N].lastTerm, member[c % N].lastIndex, me.lastTerm, me.lastIndex))
#define MAY_RECEIVE(t, n) (t <= TERMS && n <= length[t % (TERMS + 1)] && !me.wiped && \
	MAY_START && (t > me.term || t == me.term && me.role != LEADER))
#define OFFER_LOG(t) \
	OFFER(MAY_RECEIVE(t, 1), Receive, t, 1) OFFER(MAY_RECEIVE(t, 2), Receive, t, 2) \
	OFFER(MAY_RECEIVE(t, 3), Receive, t, 3) OFFER(MAY_RECEIVE(t, 4), Receive, t, 4) \
	OFFER(MAY_RECEIVE(t, 5), Receive, t, 5)
#define IN_TRANSIT(w) (w < WITNESSES && transit[w % WITNESSES].value.term != 0)
#define MAY_LAND(w) (!IN_TRANSIT(w) || TRAP == UNCONDITIONAL_WRITE)
#define MAY_CALL(w) (w < WITNESSES && IS_VOTER(WITNESS(w), me.config))
#define MAY_LEAD(w) (MAY_CALL(w) && me.role == LEADER && me.lastTerm == me.term && \
	record[w % WITNESSES].term <= me.term)
#define WOULD_WIN MAJORITY(me.votes | W | X, INCOMING(me.config))
#define OFFER_WITNESS(w) \
	OFFER(MAY_CALL(w) && me.role == CANDIDATE && !HAS(me.engaged, w) && WOULD_WIN && \
		GRANTS(record[w % WITNESSES]) && !PEER_IS_AHEAD, RequestVote, w, MAY_LAND(w)) \
	OFFER(MAY_LEAD(w) && !HAS(me.engaged, w), Engage, w, MAY_LAND(w)) \
	OFFER(MAY_LEAD(w) && committed[me.term] != 0 && MAY_LAND(w) && \
		record[w % WITNESSES].engaged && record[w % WITNESSES].term == me.term, Release, w, true) \
	OFFER(MAY_LEAD(w) && HAS(me.engaged, w), Release, w, false) \
	OFFER(_pid == 0 && IN_TRANSIT(w) && transit[w % WITNESSES].awaited, Land, w, true) \
	OFFER(_pid == 0 && IN_TRANSIT(w), Land, w, false)

active [N] proctype node() {
	mtype action;
	byte a, b;
end:
	do
	:: atomic {
		if
		OFFER(me.term < TERMS && MAY_START, Campaign, 0, 0)
		OFFER(MAY_VOTE(0), Vote, 0, 0) OFFER(MAY_VOTE(1), Vote, 1, 0)
		OFFER(MAY_VOTE(2), Vote, 2, 0) OFFER(MAY_VOTE(3), Vote, 3, 0)
		OFFER_LOG(1) OFFER_LOG(2) OFFER_LOG(3) OFFER_LOG(4) OFFER_LOG(5)
#ifndef CHANGES_ONLY /* limits the log to changes and the first entry of each term */
		OFFER(me.role == LEADER && length[me.term] < ENTRIES, Propose, false, 0)
#endif
		OFFER(me.role == LEADER && length[me.term] < ENTRIES && me.config < CHANGES &&
			committed[me.term] != 0, Propose, true, 0)
		OFFER(me.role == LEADER && me.lastIndex < length[me.term], Sync, 0, 0)
		OFFER(me.role != FOLLOWER && me.config < CHANGES, Apply, 0, 0)
#ifdef WIPE
		OFFER(record[0].engaged && record[0].holder == _pid && !me.wiped, Wipe, 0, 0)
#endif
#ifdef CHECKS
		OFFER(IN_TRANSIT(0) || TRAP == CHECK_ENGAGES && record[0].engaged, Rewrite, 0, 0)
		OFFER(MAY_LEAD(0) && !IN_TRANSIT(0) && committed[me.term] != 0 &&
			(TRAP == CHECK_RELEASES || me.match[WITNESS(0)] <= committed[me.term] &&
				!(record[0].engaged && record[0].term == me.term)), Check, 0, true)
#endif
#if defined(REVERT_BESIDE_PEER) || defined(REVERT_ALONE)
		OFFER(!reverted && me.role != FOLLOWER, Stop, 0, 0)
#endif
#ifdef REVERT_BESIDE_PEER
		OFFER(!reverted && me.lastIndex > 0, Revert, 0, 0)
		OFFER(!reverted && me.lastIndex > 1, Revert, 1, 0)
#endif
#ifdef REVERT_ALONE /* to before the last check */
		OFFER(!reverted && me.lastIndex > 0 && checkedIndex > 0, Revert, 0, true)
		OFFER(!reverted && me.lastIndex > 1 && checkedIndex > 1, Revert, 1, true)
		OFFER(!reverted && me.lastIndex > 2 && checkedIndex > 2, Revert, 2, true)
#endif
		OFFER_WITNESS(0) OFFER_WITNESS(1)
		OFFER((TRAP == RECREATE || TRAP == ROLLBACK) && _pid == 0, Damage, 0, 0)
		fi;
		d_step {
			printf("member %d: %e %d %d\n", _pid, action, a, b);
			if
			:: action == Campaign ->
				/* All changes in a log but the last are committed, and a candidate applies them. */
				count_changes(me.lastTerm, me.lastIndex);
				j = (changes > 0 -> changes - 1 : 0);
				i = me.term + 1;
				if
				:: IS_VOTER(_pid, j) || IS_VOTER(_pid, changes) ->
					follow(i);
					me.role = CANDIDATE; me.config = j; me.voted = 1; me.votes = 1 << _pid
				:: else
				fi
			:: action == Vote ->
				follow(member[a].term);
				me.voted = 1;
				member[a].votes = member[a].votes | 1 << _pid
			:: action == Receive -> /* the first b entries of the leader of term a */
				follow(a);
				if
				:: b > me.lastIndex || ENTRY(me.lastTerm, b) != ENTRY(a, b) ->
					me.lastTerm = ENTRY(a, b) >> 1; me.lastIndex = b
				:: else
				fi;
				for (l : 0 .. N - 1) {
					if
					:: member[l].role == LEADER && member[l].term == a &&
						ENTRY(a, b) >> 1 == a && b > member[l].match[_pid] ->
						member[l].match[_pid] = b
					:: else
					fi
				}
			:: action == Propose -> /* a configuration change if a is set */
				count_changes(me.term, length[me.term]);
				if
				:: !a || changes == me.config ->
					length[me.term]++;
					ENTRY(me.term, length[me.term]) = 2 * me.term + a
				:: else
				fi
			:: action == Sync ->
				me.lastTerm = me.term; me.lastIndex++
			:: action == Apply -> /* the next change in the log, if any leader has committed it */
				changes = 0;
				l = (me.role == LEADER -> me.term : me.lastTerm);
				for (j : 1 .. (me.role == LEADER -> length[l] : me.lastIndex)) {
					set = false;
					for (i : 1 .. TERMS) {
						set = set || committed[i] >= j && ENTRY(i, j) == ENTRY(l, j)
					}
					changes = changes + (set && ENTRY(l, j) & 1)
				}
				me.config = me.config + (changes > me.config);
				if
				:: !IS_VOTER(_pid, me.config) -> follow(me.term)
				:: else
				fi
			:: action == Wipe ->
				follow(0);
				me.lastTerm = 0; me.lastIndex = 0; me.wiped = 1
			:: action == RequestVote ->
				send(true, me.lastTerm, me.lastIndex)
			:: action == Engage ->
				if
				:: TRAP == ENGAGE_WITHOUT_WRITE && record[a].engaged &&
					record[a].term == me.term && record[a].holder == _pid ->
					give_up(a);
					me.engaged = me.engaged | 1 << a
				:: else -> send(true, me.lastTerm, me.lastIndex)
				fi
			:: action == Release ->
				me.engaged = (TRAP == COUNT_WHILE_RELEASING -> me.engaged : me.engaged & ~(1 << a));
				j = (TRAP == LOW_MARK -> 0 : me.match[WITNESS(a)]);
#ifdef CHECKS
				j = (committed[me.term] > j -> committed[me.term] : j);
#endif
				send(false, me.term, j)
			:: action == Rewrite -> /* only the sequence number changes, so no earlier write lands */
				erase(transit[0].value);
				transit[0].sender = 0; transit[0].awaited = 0; transit[0].checked = 0;
				me.engaged = me.engaged | (TRAP == CHECK_ENGAGES && me.role != FOLLOWER &&
					record[0].engaged && record[0].term == me.term)
			:: action == Check ->
				if
				:: TRAP == CHECK_KEEPS_MARK -> send(false, record[0].markTerm, record[0].markIndex)
				:: else -> send(false, me.term, committed[me.term])
				fi;
				transit[0].checked = committed[me.term];
				transit[0].awaited = 0 /* its outcome changes nothing */
			:: action == Stop -> follow(me.term)
			:: action == Revert -> /* to the first a entries; if b is set, the peer stays away */
				revert()
			:: action == Land -> land()
			:: action == Damage ->
#if TRAP == ROLLBACK
				copy(record[0], previous)
#else
				erase(record[0])
#endif
			fi;
			settle();
			action = 0; a = 0; b = 0
		}
	}
	od
}
