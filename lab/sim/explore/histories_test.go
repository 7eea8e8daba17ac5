package explore

import (
	"strings"

	"github.com/kvorum/kvorum/replica/group"
)

type ids = []group.MemberID

func voters(n int) *setup {
	s := &setup{members: n}
	for id := range n {
		s.config.Voters = append(s.config.Voters, group.MemberID(id+1))
	}
	return s
}

func withSingleEntries(s *setup) *setup {
	s.singleEntries = true
	return s
}

// history is an execution whose states are the start states of searches; see play. It has no fault
// in it. It only brings the group to where a search from the empty log would not get.
type history struct {
	name   string
	setup  *setup
	script string
}

// figure8 is the beginning of figure 8 in the Raft paper: the leader of term 2 replicates entry 2
// to one follower, and the leader of term 3 writes another entry 2 only to its own disk.
const figure8 = `
	elect 1 2 3 4 5
	run 1 2
	begin
	crash 1
	elect 5 3 4
	run 5
	expect 5: leader in term 3, committed 1, applied 1, voters [1 2 3 4 5], terms 1 3
`

var pairWithWitness = &setup{
	members: 2,
	config:  group.Configuration{Voters: ids{1, 2}, Witness: witnessID},
}

// engagedWitness ends with a leader that counts the witness, because its peer is silent.
var engagedWitness = `
	elect 1 2
	run 0 1 2
	timer 1
	run 0 1 2
` + strings.Repeat("timer 1 \n run 0 1 \n", 4)

var histories = []history{
	{"forwarding", voters(3), `
		elect 1 2 3
		run 1 2 3
		begin
		propose 2
		propose 2
		run 1 2
		read 3
		run 1 2 3
		expect 3: follower in term 2, committed 4, applied 4, voters [1 2 3], terms 1 2 2 2
	`},
	{"two-reads", voters(3), `
		elect 1 2 3
		run 1 2 3
		begin
		read 3
		deliver 3>1 # the response is in transit during the write
		propose 1
		run 1 2
		read 3
		run 1 2 3
		expect 3: follower in term 2, committed 3, applied 3, voters [1 2 3], terms 1 2 2
	`},
	{"failover", voters(3), `
		elect 1 2 3
		run 1 2 3
		propose 2
		run 1 2 until 2 commits # the leader's report is the only news that arrives
		begin
		leader-down 2
		leader-down 3
		run 2 3
		propose 3
		run 2 3
		expect 1: leader in term 2, committed 2, applied 2, voters [1 2 3], terms 1 2 2
		expect 3: follower in term 3, committed 5, applied 5, voters [1 2 3], terms 1 2 2 3 3
		run 1 2 3
	`},
	{"overwrite", withSingleEntries(voters(3)), `
		elect 1 2 3
		run 1 2 3
		propose 2
		deliver 2>1
		write 1 # only the leader has the batch, and its report is in transit
		begin
		silence 2
		lose 2 3
		leader-down 3
		lose 3 2
		elect 3 2
		run 2 3
		expect 1: leader in term 2, committed 2, applied 2, voters [1 2 3], terms 1 2 2
		run 1 2 3
		expect 1: follower in term 3, committed 4, applied 4, voters [1 2 3], terms 1 2 3 3
	`},
	{"successor", voters(3), `
		elect 1 2 3
		run 1 2 3
		propose 1
		run 1 2 until 1 commits # member 2 has the entry, but no commit index for it
		begin
		silence 3
		lose 3 2
		elect 2 3
		expect 2: leader in term 3, committed 2, applied 2, voters [1 2 3], terms 1 2 2 3
		run 2 3
	`},
	{"minority", voters(5), `
		elect 1 2 3 4 5
		run 1 2 3 4 5
		crash 4
		crash 5
		elect 3 4 5
		begin
		run 3 4 5
		timer 3
		expect 2: follower in term 2, committed 2, applied 2, voters [1 2 3 4 5], terms 1 2
		expect 3: leader in term 3, committed 3, applied 3, voters [1 2 3 4 5], terms 1 2 3
	`},
	{"figure-8-d", withSingleEntries(voters(5)), figure8 + `
		crash 2
		elect 1 2 3
		run 1 3 # entry 2 of term 2 is on a majority, but not committed
		crash 5
		lose 5 4
		elect 5 2 4
		run 2 4 5 until 5 commits
		expect 5: leader in term 5, committed 3, applied 1, voters [1 2 3 4 5], terms 1 3 5
	`},
	{"figure-8-e", withSingleEntries(voters(5)), figure8 + `
		elect 1 3 4
		run 1 3 4
		expect 1: leader in term 4, committed 3, applied 3, voters [1 2 3 4 5], terms 1 2 4
	`},
	{"replace-leader", &setup{
		members: 4,
		config:  group.Configuration{Voters: ids{1, 2, 3}, Learners: ids{4}},
		changes: []group.Reconfiguration{{Add: ids{4}, Remove: ids{1}}},
	}, `
		elect 1 2 3
		run 1 2 3 4
		begin
		reconfigure 1
		propose 2
		run 1 2 4
		expect 1: learner in term 2, committed 6, applied 6, voters [2 3 4], terms 1 2 2 2 2 2
	`},
	{"replace-only-voter", &setup{
		members: 2,
		config:  group.Configuration{Voters: ids{1}, Learners: ids{2}},
		changes: []group.Reconfiguration{{Add: ids{2}, Remove: ids{1}}},
	}, `
		elect 1
		run 1 2
		begin
		reconfigure 1
		run 1 2 until 1 commits
		apply 1
		propose 1
		run 1 2
	`},
	{"grow", &setup{
		members: 5,
		config:  group.Configuration{Voters: ids{1, 2, 3}, Learners: ids{4, 5}},
		changes: []group.Reconfiguration{{Add: ids{4}}, {Add: ids{5}}},

		forgetsCommit: true,
	}, `
		elect 1 2 3
		run 1 2 3 4 5
		begin
		reconfigure 1
		propose 2
		run 1 2 4
		propose 2
		run 1 2 # no longer a quorum
		reconfigure 1
		run 1 2 4
		propose 1
		run 1 4 5
		expect 1: leader in term 2, committed 9, applied 9
	`},
	{"snapshot", &setup{
		members: 4,
		config:  group.Configuration{Voters: ids{1, 2, 3}},
		changes: []group.Reconfiguration{{Learn: ids{4}}},
	}, `
		elect 1 2 3
		run 1 2 3
		propose 3
		deliver 3>1
		reconfigure 1
		run 1 2
		compact 1
		lose 1 3
		timer 1
		begin
		run 1 3
		expect 3: follower in term 2, committed 4, applied 4, voters [1 2 3], terms 1 2 2 2
		run 1 2 3 4
	`},
	{"repair", &setup{
		members: 3,
		config:  group.Configuration{Voters: ids{1, 2, 3}},
		changes: []group.Reconfiguration{{Learn: ids{1}}},
	}, `
		elect 1 2 3
		run 1 2 3
		corrupt 3
		begin
		reconfigure 1
		run 1 2 3
		silence 3
		elect 2 3 # the corrupt member's vote decides
		run 2 3
		offer 2 to 3
		run 2 3
		transfer 2 to 3
		run 2 3
		expect 3: leader in term 4, committed 5, applied 5, voters [2 3], terms 1 2 2 3 4
	`},
	{"witness", pairWithWitness, `
		elect 1 2
		run 0 1 2
		timer 1
		run 0 1 2
		begin
		propose 1
	` + strings.Repeat("timer 1 \n run 0 1 \n", 4) + ` # the leader engages the witness
		expect 1: leader in term 2, committed 3, applied 3, voters [1 2], terms 1 2 2
	` + strings.Repeat("timer 1 \n run 0 1 2 \n", 6) + ` # and releases it
		elect 2 0
		run 0 2
		expect 2: leader in term 3, committed 4, applied 4, voters [1 2], terms 1 2 2 3
	`},
	{"witness-missed-write", pairWithWitness, engagedWitness + `
		propose 1
		run 0 1 # the entry is beyond the mark in the witness's record
		begin
	` + strings.Repeat("lose 1 2 \n timer 2 \n run 0 2 \n", 8) + `
		expect 1: leader in term 2, committed 3, applied 3
		expect 2: candidate in term 2, committed 2
	`},
	{"witness-unsynced-leader", pairWithWitness, engagedWitness + `
		timer 1
		run 0 1 2 # the peer is back, but the witness is not released yet
		begin
		propose 1
		deliver 1>2 MsgApp
		write 2
		deliver 2>1 MsgAppResp
		crash 1
		lose 1 2
		elect 1 0
		expect 1: leader in term 3, committed 1, applied 1, voters [1 2], terms 1 2 3
	`},
}
