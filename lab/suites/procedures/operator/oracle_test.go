package operator

import "testing"

const (
	a Machines = 1 << iota
	b
	c
	d
)

// story drives an oracle by hand. It begins with a healthy cluster that has the writes 1 and 2.
type story struct {
	*Oracle
	t *testing.T
}

func newStory(t *testing.T, size int) story {
	s := story{NewOracle(Config{Size: size}), t}
	s.Start(s.cfg.production())
	s.write(s.cfg.production(), 1)
	s.write(s.cfg.production(), 1, 2)
	return s
}

// write acknowledges the next write, after which the machines serve the given writes.
func (s story) write(machines Machines, served ...WriteID) {
	s.t.Helper()
	s.Acknowledge(machines.list()[0], s.Send())
	for _, m := range machines.list() {
		_, err := s.Observe(View{m, served, true, machines})
		must(s.t, err)
	}
}

// replace gives machines empty disks, and returns their previous ones.
func (s story) replace(machines Machines) (previous []*Disk) {
	for _, m := range machines.list() {
		previous = append(previous, s.mounted[m])
		s.Mount(m, s.NewDisk(nil))
	}
	return previous
}

func (s story) expect(v View, conflict bool, rule Rule) {
	s.t.Helper()
	if got, err := s.Observe(v); got != conflict || broken(err) != rule {
		s.t.Errorf("%+v: got conflict %v and %v, expected %v and %q", v, got, err, conflict, rule)
	}
}

func (s story) expectQuorum(want Machines) {
	s.t.Helper()
	if got := s.Quorum(); got != want {
		s.t.Errorf("got the quorum %q, expected %q", got, want)
	}
}

func (s story) expectExcuse(want Excuse) {
	s.t.Helper()
	if !s.Excused[want] {
		s.t.Errorf("got the excuses %v, expected %q", s.Excused, want)
	}
}

func TestOracleVolumesMountedLate(t *testing.T) {
	s := newStory(t, 2)
	s.Stop(a|b, false)
	volumes := s.replace(a | b)
	s.Start(a | b)
	s.expectQuorum(0)
	s.expect(View{1, nil, true, a | b}, false, "")
	s.expectExcuse(NoCopyRunning)

	s.Stop(a, false)
	s.Mount(0, volumes[0])
	s.Start(a)
	s.expect(View{0, nil, false, 0}, false, "")
	s.expect(View{1, nil, true, a | b}, true, "")
	s.expect(View{1, nil, true, b}, false, "")
	s.expectExcuse(NotAMember)
	s.expect(View{0, nil, true, a | b}, false, KeepsData)
}

func TestOracleNewestWrite(t *testing.T) {
	s := newStory(t, 2)
	s.Stop(a|b, false)
	s.replace(b)
	s.Start(a | b)
	s.expect(View{1, []WriteID{1}, true, a | b}, false, "")
	s.expectExcuse(CommitNotRecorded)
	s.expect(View{0, []WriteID{1}, true, a | b}, false, "")
}

func TestOracleLastCopy(t *testing.T) {
	s := newStory(t, 1)
	s.Stop(a, false)
	volume := s.replace(a)[0]
	must(t, s.CheckCopies(func(d *Disk, _ WriteID) bool { return d == volume }))
	nowhere := func(*Disk, WriteID) bool { return false }
	if err := s.CheckCopies(nowhere); broken(err) != KeepsLastCopy {
		t.Errorf("got %v", err)
	}
	s.Delete(volume)
	must(t, s.CheckCopies(nowhere))
	s.Start(a)
	s.expect(View{0, nil, true, a}, false, "")
	s.expectExcuse(LastCopyDeleted)
}

func TestOracleIntactMajority(t *testing.T) {
	s := newStory(t, 3)
	s.Stop(c, false)
	s.replace(c)
	s.Start(c)
	s.expectQuorum(a | b)
	s.expect(View{0, []WriteID{1}, true, a | b | c}, false, QuorumServes)
	if s.Healthy() != 0 {
		t.Error("a cluster with a wiped member must be healthy")
	}
	s.Stop(b, false)
	s.Start(b)
	s.expectQuorum(0)
	s.expectExcuse(NoIntactQuorum)
	s.Adopt(a | b | c)
	s.expectQuorum(a | b | c)
}

func TestOracleWitnessVote(t *testing.T) {
	s := newStory(t, 2)
	s.Stop(a|b, false)
	s.Start(b)
	s.expectQuorum(b)
	s.Stop(b, false)
	s.Start(a) // it has missed whatever b did alone
	s.expectQuorum(0)
	s.expectExcuse(WitnessCannotVote)
	s.Start(b)
	s.expectQuorum(a | b)
	s.Stop(a, true)
	s.expectQuorum(0)
}

func TestOracleWitnessFaults(t *testing.T) {
	for _, action := range []Action{EmptyWitness, ProtectWitness, CopyWitness} {
		s := newStory(t, 2)
		s.ChangeWitness(action)
		copied := action == CopyWitness
		if s.Healthy() != 0 || !s.WitnessUnusable(true) || s.WitnessUnusable(false) == copied ||
			s.Excused[WitnessCopied] != copied {
			t.Errorf("%s: got %+v", action, s.group)
		}
		s.Stop(a, false)
		s.expectQuorum(0)
	}
}

func TestOracleSecondRecovery(t *testing.T) {
	s := newStory(t, 2)
	s.Stop(a|b, false)
	must(t, s.Recover(1))
	must(t, s.Recover(1))
	if err := s.Recover(0); broken(err) != RecoversOnce {
		t.Errorf("got %v", err)
	}
	s.ChangeWitness(EmptyWitness)
	must(t, s.Recover(0))
}

func TestOracleStagingCopy(t *testing.T) {
	s := newStory(t, 2)
	s.Mount(2, s.NewDisk(s.mounted[0]))
	s.Mount(3, s.NewDisk(s.mounted[1]))
	s.Start(c | d)
	s.write(c|d, 1, 2, 3)
	s.expect(View{0, []WriteID{1, 2}, true, a | b}, false, "")
	s.expect(View{0, []WriteID{1, 2, 3}, true, a | b}, false, CopyIsApart)
	moved := View{0, []WriteID{1, 2}, false, a | d}
	s.expect(moved, false, CopyIsApart)
	s.Stop(b, false)
	s.expect(moved, false, "")
	s.expectExcuse(CopyLooksLikeMove)
}

func TestOracleMixedHistories(t *testing.T) {
	s := newStory(t, 3)
	s.Send() // write 3 has an unknown outcome
	s.write(a|b|c, 1, 2, 4)
	s.expect(View{0, []WriteID{1, 2, 3, 4}, false, 0}, false, "")
	s.expect(View{0, []WriteID{1, 4}, false, 0}, false, OneHistory)
}

func TestOracleAcknowledgedWrite(t *testing.T) {
	s := newStory(t, 3)
	for _, c := range []struct {
		view View
		want Rule
	}{
		{View{0, []WriteID{1, 2}, true, 0}, ""},
		{View{0, []WriteID{1}, true, 0}, AppliesWrites},
		{View{0, nil, false, 0}, ""},         // the read has failed
		{View{1, []WriteID{1}, true, 0}, ""}, // it may belong to another cluster
	} {
		if err := s.CheckAcknowledged(c.view, 2); broken(err) != c.want {
			t.Errorf("%+v: got %v, expected %q", c.view, err, c.want)
		}
	}
}

func TestOracleMachineImages(t *testing.T) {
	for name, tc := range map[string]struct {
		starts      []Machines
		partitioned bool
		want        Rule
	}{
		"together":               {starts: []Machines{a | b | c}, want: ElectsNewest},
		"the newest is first":    {starts: []Machines{c, a}, want: ElectsNewest},
		"a quorum is before it":  {starts: []Machines{a | b, c}},
		"the newest is isolated": {starts: []Machines{c, a | b}, partitioned: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStory(t, 3)
			images := []*Disk{s.NewImage(0), s.NewImage(1)}
			s.write(a|b|c, 1, 2, 3)
			s.write(a|b|c, 1, 2, 3, 4)
			images = append(images, s.NewImage(2))
			s.Stop(a|b|c, false)
			for m, image := range images {
				s.Mount(m, image)
			}
			if tc.partitioned {
				s.Partition()
			}
			for _, machines := range tc.starts {
				s.Start(machines)
			}
			s.expect(View{0, []WriteID{1, 2}, true, a | b | c}, tc.want == "", tc.want)
		})
	}
}
