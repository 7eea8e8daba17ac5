package health

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// healthyStore has a voter for each letter, with that letter as its name and ID. The first leads.
func healthyStore(name, letters string) Store {
	s := Store{Name: name, Machines: strings.Split(letters, "")}
	for i, id := range s.Machines {
		s.Members = append(s.Members, Member{
			ID: id, Name: id, Running: true, Leads: i == 0, HasLeader: true, Confirmed: true,
			Voters: s.Machines, Version: "0.4.0",
		})
	}
	return s
}

// faults are states of a member. counts is whether it could be part of the next quorum, and
// restarts whether it is known to come back.
var faults = []struct {
	apply            func(*Member)
	counts, restarts bool
}{
	{func(*Member) {}, true, true},
	{func(m *Member) { m.Observe(Observation{Code: NoSpace}) }, true, true},
	{func(m *Member) { m.Observe(Observation{Code: ForcedNewCluster}) }, true, true},
	{func(m *Member) { m.Observe(Observation{Code: DataUnreadable}) }, true, false},
	{func(m *Member) { m.Confirmed = false }, false, true},
	{func(m *Member) { m.Receiving = true }, false, true},
	{func(m *Member) { m.Observe(Observation{Code: DataLost}) }, false, false},
	{func(m *Member) { m.Observe(Observation{Code: "later", Severity: Error}) }, false, false},
	{func(m *Member) { *m = Absent(m.Name, CopyMissing, "") }, false, false},
	{func(m *Member) { m.ID, m.Learner, m.Joining = "f"+m.ID, true, true }, false, true},
}

func TestForeignPeerPrecedesItsSymptoms(t *testing.T) {
	for size, want := range map[int]Severity{2: Critical, 3: Error} {
		s := healthyStore("", "abc"[:size])
		s.Members[1] = Absent("b", Unreachable, "")
		s.Members[0].Confirmed = false
		s.Members[0].Observe(Observation{Code: ForeignPeer, Subject: "b"})
		if all := s.Findings(); all[0].Code != ForeignPeer || all[0].Severity != want {
			t.Errorf("%d members: %#v", size, all)
		}
	}
}

func TestReplacementIsAdvisedOnlyWithAQuorum(t *testing.T) {
	for members, want := range map[string]bool{"abc": true, "ab": false} {
		s := healthyStore("", members)
		s.Members[0].Confirmed, s.Members[1] = false, Absent("b", Unreachable, "")
		f := s.Findings().Where(func(f Finding) bool { return f.Code == Unreachable })[0]
		if strings.Contains(f.Remedy, "replace") != want {
			t.Errorf("members %s: %s", members, f.Remedy)
		}
	}
}

// TestCanStopMatchesANaiveCount enumerates the states of a logical cluster's members. With -short,
// it checks a seeded sample of about 100 states of each size.
func TestCanStopMatchesANaiveCount(t *testing.T) {
	testrun.RequireE2E(t)
	root, random := healthyStore("", "abcde"), rand.New(rand.NewPCG(1, 1))
	for size, total := 1, len(faults); size <= 4; size, total = size+1, total*len(faults) {
		for n := range total {
			if testing.Short() && random.IntN(total) >= 100 {
				continue
			}
			s, remaining := healthyStore("shop", "abcd"[:size]), 0
			for i, rest := 0, n; i < size; i, rest = i+1, rest/len(faults) {
				fault := faults[rest%len(faults)]
				if fault.apply(&s.Members[i]); i > 0 && fault.counts {
					remaining++
				}
			}
			want := 2*remaining > size && faults[n%len(faults)].restarts
			facts := Facts{root, []Store{s}}
			if got := CanStop(facts, root.Members[0]); (got == nil) != want {
				t.Fatalf("obstacles %v for %+v", got, s)
			}
			if got := CanStop(facts, root.Members[4]); got != nil {
				t.Fatalf("obstacles %v for a machine without a copy of %+v", got, s)
			}
		}
	}
}

func TestRoot(t *testing.T) {
	witness := func(onB memberspb.Witness) func([]Member) {
		return func(m []Member) {
			onB.ID = "77"
			m[0].Witness, m[1].Witness = &memberspb.Witness{ID: "77"}, &onB
		}
	}
	down := func(m *Member) {
		*m = Member{ID: m.ID, Name: m.Name, Observed: one(Unreachable, "")}
	}
	for name, c := range map[string]struct {
		members string
		change  func([]Member)
		want    string // the codes, serving, tolerates, and the members that can stop
	}{
		"one":     {"a", func([]Member) {}, "[] true 0 "},
		"two":     {"ab", func([]Member) {}, "[even_voter_count] true 0 "},
		"five":    {"abcde", func([]Member) {}, "[] true 2 abcde"},
		"witness": {"ab", witness(memberspb.Witness{}), "[] true 1 ab"},
		"witness that one member cannot use": {
			"ab", witness(memberspb.Witness{Problem: "x"}), "[witness_unusable] true 0 ",
		},
		"one of five down": {
			"abcde", func(m []Member) { down(&m[4]) }, "[member_unreachable] true 1 abcd",
		},
		"a learner is no vote": {"abc", func(m []Member) {
			down(&m[1])
			m[0], m[2].Learner, m[2].Confirmed = Member{ID: "a", Running: true}, true, false
		}, "[quorum_lost member_unreachable no_leader] false 0 "},
		"followers apart": {
			"abc", func(m []Member) { m[1].Disconnected = []string{"c"} },
			"[peer_disconnected] true 0 bc",
		},
		"about to be promoted": {"ab", func(m []Member) {
			m[0].Voters, m[1].Voters, m[1].Learner, m[1].Joining = []string{"a"}, nil, true, true
		}, "[copy_catching_up] true 0 "},
		"one disk hangs": {
			"abc", func(m []Member) { m[1].Observed = one(DiskStalled, "") },
			"[disk_stalled] true 0 ",
		},
		"two disks hang": {"abc", func(m []Member) {
			m[1].Observed, m[2].Observed = one(DiskStalled, ""), one(DiskStalled, "")
		}, "[writes_stalled disk_stalled disk_stalled] true 0 "},
		"appends are lost": {
			"abc", func(m []Member) { m[0].CommitStalled = true }, "[writes_stalled] true 1 ",
		},
		"witness that one member has not loaded": {
			"ab", func(m []Member) { m[0].Witness = &memberspb.Witness{ID: "77"} },
			"[witness_pending] true 0 ",
		},
		"only the leader reports an engaged witness": {"ab", func(m []Member) {
			witness(memberspb.Witness{})(m)
			m[0].Witness.Engaged = true
		}, "[witness_engaged] true 0 "},
		"a follower has a newer configuration": {
			"abc", func(m []Member) { m[1].Voters = []string{"a", "b"} }, "[] true 1 c",
		},
		"a bare majority without a self-test": {"abc", func(m []Member) {
			down(&m[2])
			m[0].Confirmed, m[1].Confirmed = false, false
		}, "[member_unreachable] true 0 "},
		"starting": {
			"abc", func(m []Member) { m[1].Starting = true }, "[copy_catching_up] true 0 b",
		},
		"unreadable database": {"abc", func(m []Member) {
			m[1].Observed, m[1].ReadError = one(DatabaseUnreadable, ""), "x"
		}, "[database_unreadable] true 0 "},
		"warning of a later release": {"abc", func(m []Member) {
			m[1].Observe(Observation{Code: "later", Severity: Warning})
		}, "[later] true 1 abc"},
		"every member reports an alarm": {"abc", func(m []Member) {
			for i := range m {
				m[i].Observe(Alarm(0xa, "NOSPACE"))
			}
		}, "[quota_exceeded] true 1 abc"},
		"leader without the backup and the audit log": {"abc", func(m []Member) {
			m[1].Archive = new(memberspb.Archive)
			m[0].Audited, m[1].Audited, m[2].Audited = new(false), new(true), new(true)
		}, "[backup_stopped audit_log_missing] true 1 abc"},
		"joint": {"abc", func(m []Member) { m[0].Joint = true }, "[] true 1 "},
		"conflict": {
			"abc", func(m []Member) { m[2].Conflicts = []memberspb.Conflict{{Name: "x"}} },
			"[history_conflict] true 1 ",
		},
		"upgrade with a late backup": {"abc", func(m []Member) {
			m[0].Archive, m[1].Version = &memberspb.Archive{Writes: true, LagSeconds: 301}, "0.3.0"
		}, "[backup_failing backup_empty mixed_versions] true 1 abc"},
	} {
		facts := Facts{Root: healthyStore("", c.members)}
		c.change(facts.Root.Members)
		r := Assess(facts)
		got := fmt.Sprintf("%v %t %d ", codesOf(r.Findings), r.Serving, r.Tolerates)
		for _, m := range facts.Root.Members {
			if CanStop(facts, m) == nil {
				got += m.Name
			}
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestStoppingMachineCountsForNoStore(t *testing.T) {
	facts := Facts{healthyStore("", "abcde"), []Store{healthyStore("shop", "abc")}}
	facts.Root.Members[1].Stopping = true
	if got := CanStop(facts, facts.Root.Members[0]); len(got) != 1 || got[0].Cluster != "shop" {
		t.Errorf("obstacles %v", got)
	}
}

func TestStopChecksEveryLogicalClusterOnTheMachine(t *testing.T) {
	shrinking := healthyStore("shrinking", "abc")
	shrinking.Machines, shrinking.Changing = []string{"a"}, true
	facts := Facts{healthyStore("", "abcd"), []Store{healthyStore("single", "d"), shrinking}}
	for id, want := range map[string]string{"a": "shrinking", "b": "", "d": "single"} {
		got := ""
		for _, o := range CanStop(facts, *facts.Root.Member(id)) {
			got += o.Cluster
		}
		if got != want {
			t.Errorf("%s is needed by %q, want %q", id, got, want)
		}
	}
}

func TestFailedWitnessCheckPreventsAStop(t *testing.T) {
	f := Facts{healthyStore("", "abc"), []Store{healthyStore("shop", "ab")}}
	for i := range f.Logical[0].Members {
		f.Logical[0].Members[i].Witness = &memberspb.Witness{ID: "77"}
	}
	f.ObserveWitness("read-only file system")
	if got := CanStop(f, f.Root.Members[0]); len(got) != 1 || !got[0].Temporary {
		t.Errorf("obstacles %#v", got)
	}
}

func TestMemberIsFoundByNameOrID(t *testing.T) {
	m := Member{ID: "1f", Name: "a"}
	if !m.Is("a") || !m.Is("1F") || m.Is("b") || (Member{ID: "1f"}).Is("") {
		t.Error("a member must match only its name and its ID")
	}
}

func TestWritable(t *testing.T) {
	for code, want := range map[Code]bool{QuotaLow: true, NoSpace: false} {
		s := healthyStore("", "abc")
		if s.Observed = one(code, ""); Assess(Facts{Root: s}).Writable != want {
			t.Errorf("%s: Writable is %t", code, !want)
		}
	}
}

func TestIsNearlyFull(t *testing.T) {
	if IsNearlyFull(80, 100) || !IsNearlyFull(81, 100) || IsNearlyFull(81, 0) {
		t.Error("only a use above 80% of a positive limit is nearly full")
	}
}

func TestRecoveryUsesTheNewestCopy(t *testing.T) {
	s := healthyStore("", "abc")
	for i, index := range []uint64{5, 9, 7} {
		m := &s.Members[i]
		m.Figures.Index, m.Setup = index, &Setup{Flags: []string{"--data-dir=d"}}
	}
	s.Observed = one(QuorumLost, "")
	if got := s.Findings()[0].Commands; len(got) != 1 || got[0].Machine != "b" {
		t.Errorf("commands %#v", got)
	}
}

func TestRelayedCommandOfATenantDoesNotChangeTheRoot(t *testing.T) {
	const command = `"kvorum member remove 1f"`
	for name, want := range map[string]string{"": command, "s": `"kvorum cluster status s"`} {
		s := healthyStore(name, "abc")
		s.Observed = one(RepairBlocked, "run "+command)
		if got := s.Findings()[0].Message; !strings.HasSuffix(got, want) {
			t.Errorf("got %q, want the command %s", got, want)
		}
	}
}

func TestStatusCarriesTheObservations(t *testing.T) {
	s := new(pb.StatusResponse)
	memberspb.SetWitness(s, memberspb.Witness{ID: "77"}) // another field with JSON
	Attach(s, Extension{Member: new(Absent("a", DataLost, ""))})
	if m := FromStatus(s); !m.observes(DataLost) {
		t.Errorf("got %+v", m)
	}
}

func TestMoveDoesNotHideAFault(t *testing.T) {
	for at, want := range map[int]string{2: clusterspb.StateDegraded, 3: clusterspb.StateMoving} {
		s, c := healthyStore("shop", "abc"), new(clusterspb.LogicalCluster)
		s.Changing, s.Members = true, append(s.Members, Member{
			ID: "d", Name: "d", Running: true, HasLeader: true, Learner: true, Joining: true,
		})
		s.Members[at].HasLeader = false
		if s.Describe(c); c.State != want || s.Members[at].CaughtUp() {
			t.Errorf("member %d has no leader: state %s, want %s", at, c.State, want)
		}
	}
}

func TestLogicalClusterThatCommitsNothingIsDegraded(t *testing.T) {
	s, c := healthyStore("shop", "abc"), new(clusterspb.LogicalCluster)
	s.Members[0].CommitStalled = true
	if s.Describe(c); c.State != clusterspb.StateDegraded || len(c.Problems) != 1 {
		t.Errorf("state %s, problems %q", c.State, c.Problems)
	}
}

func TestMoveIsUnhealthyWhileALostMachineVotes(t *testing.T) {
	for voters, want := range map[string]bool{"a b c": true, "a b c lost": false} {
		s := healthyStore("shop", "abc")
		s.Changing, s.Members[0].Voters = true, strings.Fields(voters)
		if got := s.Findings(); got.Healthy() != want {
			t.Errorf("voters %s: %v", voters, got)
		}
	}
}

func TestStopLeavesAVoterWithoutTLSErrors(t *testing.T) {
	for _, stopping := range []bool{false, true} {
		s := healthyStore("", "abcde")
		for i := range 3 {
			s.Members[i].Observed = one(BadEndpoint, "the certificate has expired")
		}
		s.Members[3].Stopping = stopping
		if got := CanStop(Facts{Root: s}, s.Members[4]); (got != nil) != stopping {
			t.Errorf("d is stopping: %t; obstacles %v", stopping, got)
		}
	}
}

func TestTemporaryObstacles(t *testing.T) {
	for _, c := range []struct {
		members string
		at      int
		code    Code
		want    bool
	}{
		{"abc", 1, CatchingUp, true},
		{"abc", 1, DataLost, true},
		{"abc", 0, DataLost, false},
		{"abc", 1, HistoryConflict, false},
		{"ab", 1, CatchingUp, false},
	} {
		s := healthyStore("", c.members)
		s.Members[c.at].Observe(Observation{Code: c.code})
		if got := CanStop(Facts{Root: s}, s.Members[0]); got[0].Temporary != c.want {
			t.Errorf("%+v: Temporary is %t", c, !c.want)
		}
	}
}

func codesOf(all Findings) (codes []Code) {
	for _, f := range all {
		codes = append(codes, f.Code)
	}
	return codes
}

func TestLogicalCluster(t *testing.T) {
	learner := Member{
		ID: "f", Name: "c", Running: true, HasLeader: true, Learner: true, Joining: true,
	}
	for want, change := range map[string]func(*Store){
		// The state, the health of the root, and whether c is unready after 0, 1 and 5 minutes.
		"healthy true [false false false]": func(*Store) {},
		"degraded true [false false false]": func(s *Store) {
			s.Members[2].Observe(Alarm(0xc, "NOSPACE"))
		},
		"degraded false [true true false]": func(s *Store) {
			s.Members[2], s.Changing = learner, true
		},
		"moving false [true true false]": func(s *Store) {
			s.Members, s.Changing = append(healthyStore("", "ab").Members, learner), true
		},
		"degraded false [true false false]": func(s *Store) {
			s.Members[2] = Absent("c", CopyFailing, "")
		},
		"unavailable false [false false false]": func(s *Store) {
			s.Members = []Member{Absent("a", CopyMissing, ""), {Name: "c", Stopped: true}}
		},
	} {
		s, c := healthyStore("shop", "abc"), new(clusterspb.LogicalCluster)
		change(&s)
		s.Describe(c)
		var delays []bool
		for _, minutes := range []time.Duration{0, 1, 5} {
			delays = append(delays, s.DelaysReadiness("c", minutes*time.Minute))
		}
		all := Assess(Facts{healthyStore("", "abc"), []Store{s}}).Findings
		if got := fmt.Sprint(c.State, " ", all.Healthy(), delays); got != want {
			t.Errorf("got %q, want %q: %v", got, want, all)
		}
	}
}

func TestFindingsThatSettleOnlyIfAllMembersRun(t *testing.T) {
	for _, code := range []Code{SingleCopy, WitnessEngaged, NoLeader, QuorumLost} {
		f := Facts{Root: healthyStore("", "ab")}
		f.Root.Observed = one(code, "")
		if all := Assess(f).Findings; all.Healthy() || !Settling(f, all) {
			t.Errorf("with all members running: %v", all)
		}
		f.Root.Members[1].Observed = one(Unreachable, "")
		if all := Assess(f).Findings; Settling(f, all) {
			t.Errorf("with a member down: %v", all)
		}
	}
}

func TestLostSourceOfAMoveIsALossOfQuorum(t *testing.T) {
	for _, hasLeader := range []bool{false, true} {
		s := Store{Name: "shop", Machines: []string{"b"}, Members: []Member{
			{Name: "b", Running: true, Learner: true, HasLeader: hasLeader},
		}}
		lost := s.Findings().Where(func(f Finding) bool { return f.Code == QuorumLost })
		if (len(lost) == 0) != hasLeader {
			t.Errorf("the learner has a leader: %t; findings: %v", hasLeader, s.Findings())
		}
	}
}

func TestLearnerStandsInForALostVoterOnlyInALogicalCluster(t *testing.T) {
	for name, want := range map[string]int{"": 1, "shop": 2} {
		s := Store{Name: name, Members: []Member{{ID: "a"}, {Learner: true, Joining: true}}}
		if _, need := s.reachableVotes(); need != want {
			t.Errorf("%q: the quorum is %d, want %d", name, need, want)
		}
	}
}

func TestLateReportIsNotAMissingCopy(t *testing.T) {
	s, c := healthyStore("shop", "abc"), new(clusterspb.LogicalCluster)
	s.Members[0], s.Members[1], s.Members[2].Confirmed = Unknown("a"), Unknown("b"), false
	f := Facts{healthyStore("", "abc"), []Store{s}}
	all := Assess(f).Findings
	if len(all) != 2 || all[0].Code != Incomplete || all[1].Code != Incomplete ||
		!Settling(f, all) {
		t.Errorf("findings: %v", all)
	}
	if s.Describe(c); c.State != clusterspb.StateDegraded {
		t.Errorf("state: %s", c.State)
	}
	if stop := CanStop(f, f.Root.Members[2]); len(stop) != 1 || !stop[0].Temporary {
		t.Errorf("obstacles: %v", stop)
	}
	s.Members[1], s.Members[2] = Absent("b", CopyMissing, ""), Member{Name: "c", Stopped: true}
	if all := s.Findings(); all[0].Code != QuorumLost || !s.DelaysReadiness("c", time.Minute) {
		t.Errorf("with two copies that are known to be down: %v", all)
	}
}

func TestFindingsFromTexts(t *testing.T) {
	s := &pb.StatusResponse{Header: &pb.ResponseHeader{MemberId: 10}, Leader: 10, Errors: []string{
		"--max-leases is reached: new leases are rejected", "memberID:11 alarm:NOSPACE ", "other",
	}}
	got := codesOf(FromStatus(s).Findings())
	got = append(got, codesOf(FromLogicalMember(&clusterspb.LogicalMember{
		Id: 1, Machine: "a", HasLeader: true, Ready: true,
		Problems: []string{"alarm CORRUPT", "archive: full"},
	}).Findings())...)
	want := []Code{LeasesExhausted, NoSpace, OtherError, Corrupt, BackupFailing}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestGroupAndRedact(t *testing.T) {
	var facts Facts
	for _, name := range strings.Fields("s1 s2 s3 s4 s5") {
		s := healthyStore(name, "abc")
		s.Members[2] = Absent("c", CopyFailing, "/private")
		facts.Logical = append(facts.Logical, s)
	}
	facts.Redact()
	sent, _ := json.Marshal(facts)
	got := Assess(facts).Findings.Group()
	if len(got[0].Findings) != maxRepeats || regexp.MustCompile(`private|s\d`).Match(sent) ||
		got[0].More != "5 logical clusters affected" {
		t.Error(got)
	}
}

// FuzzFacts checks that no response of a member makes a decision panic.
func FuzzFacts(f *testing.F) {
	s := new(pb.StatusResponse)
	facts := Facts{healthyStore("", "ab"), []Store{healthyStore("s", "a"), {}}}
	Attach(s, Extension{Member: &facts.Root.Members[0]})
	text, _ := json.Marshal(facts)
	f.Add([]byte(s.ProtoReflect().GetUnknown()), text, "memberID:1 alarm:X")
	f.Fuzz(func(_ *testing.T, fields, text []byte, problem string) {
		s := &pb.StatusResponse{Errors: []string{problem}}
		s.ProtoReflect().SetUnknown(fields)
		var facts Facts
		_ = json.Unmarshal(text, &facts)
		facts.Root.Members = append(facts.Root.Members, FromStatus(s))
		Assess(facts).Findings.Group()
		CanStop(facts, facts.Root.Members[0])
	})
}

var writeDocs = flag.Bool("write-docs", false,
	"write the codes in docs/reference/health.md instead of comparing them")

// referenceEntry returns the list item of a code in docs/reference/health.md.
func referenceEntry(r row) string {
	scope, remedy := string(r.scope), r.remedy
	if r.effects&tenantsOwn != 0 {
		scope += "¹"
	}
	if r.command != "" {
		name, _, _ := strings.Cut(r.command, " {")
		remedy += ` ("` + name + `")`
	}
	sentence := func(s string) string { return strings.ToUpper(s[:1]) + s[1:] + "." }
	message := sentence(strings.TrimSuffix(r.message, ": {detail}"))
	text := fmt.Sprintf(`"%s" (%s): %s %s`, r.code, scope, message, sentence(remedy))
	text = strings.NewReplacer("{member}", "MEMBER", "{peer}", "PEER", "{detail}.", "…",
		"{detail}", "…", `"`, "`", " {config}", "").Replace(text)
	text = regexp.MustCompile("`(.*?)`|(--[a-z-]+)").ReplaceAllString(text, "`$1$2`")
	wrapped := regexp.MustCompile(`(.{1,98})(?: |$)`).ReplaceAllString(text, "  $1\n")
	return "- " + strings.TrimLeft(wrapped, " ")
}

func TestFindingsAreDocumented(t *testing.T) {
	const path, heading = "../../../docs/reference/health.md", "\n## Codes\n"
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	page := strings.ReplaceAll(string(data), "\r\n", "\n")
	want, _, _ := strings.Cut(page, heading)
	want += heading + "\nEach entry has the code, the scope, the message and the remedy.\n"
	for _, severity := range []Severity{Critical, Error, Warning} {
		want += fmt.Sprintf("\n### Severity `%s`\n\n", severity)
		for _, r := range table {
			if r.severity == severity {
				want += referenceEntry(r)
			}
		}
	}
	want += "\n¹ The root reports this finding of a logical cluster as a warning.\n"
	if *writeDocs {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if page != want {
		t.Error("docs/reference/health.md is out of date: run make generate")
	}
}
