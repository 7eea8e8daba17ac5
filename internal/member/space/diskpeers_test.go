package space

import (
	"testing"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/group"
)

func TestOnlyAQuorumThatIsShortOfSpaceLimitsWrites(t *testing.T) {
	type grants = map[group.MemberID]int64
	const unlimited = disk.Unlimited
	for name, c := range map[string]struct {
		short    grants
		down     group.MemberID
		outgoing []group.MemberID
		want     int64
	}{
		"one is full":             {short: grants{3: 0}, want: unlimited},
		"a learner too":           {short: grants{3: 0, 9: 0}, want: unlimited},
		"two are full":            {short: grants{2: 0, 3: 0}, want: 0},
		"one is slow, one full":   {short: grants{2: 5, 3: 0}, want: 5},
		"all are slow":            {short: grants{1: 7, 2: 3, 3: 5}, want: 5},
		"one is full, one down":   {short: grants{3: 0}, down: 2, want: 0},
		"the full one is down":    {short: grants{3: 0}, down: 3, want: unlimited},
		"the old voters are full": {short: grants{4: 0, 5: 0}, outgoing: []group.MemberID{1, 4, 5}},
	} {
		config := group.Configuration{Voters: []group.MemberID{1, 2, 3}, VotersOutgoing: c.outgoing}
		got := quorumGrant(config, c.short, func(id group.MemberID) bool { return id != c.down })
		if got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestWitnessStandsInForOneFullDisk(t *testing.T) {
	config := group.Configuration{Voters: []group.MemberID{1, 2}, Witness: 3}
	isUp := func(group.MemberID) bool { return true }
	got := quorumGrant(config, map[group.MemberID]int64{2: 0}, isUp)
	if got != disk.Unlimited {
		t.Errorf("one full disk limits writes to %d", got)
	}
	if got := quorumGrant(config, map[group.MemberID]int64{1: 0, 2: 0}, isUp); got != 0 {
		t.Errorf("two full disks allow %d", got)
	}
	isUp = func(id group.MemberID) bool { return id != config.Witness }
	if got := quorumGrant(config, map[group.MemberID]int64{2: 5}, isUp); got != 5 {
		t.Errorf("a short disk beside an unreachable witness allows %d", got)
	}
}
