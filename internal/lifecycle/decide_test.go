package lifecycle

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica/group"
)

func upTo(last group.Index, id uint64) *history.History {
	return &history.History{
		Epochs: []history.Epoch{{Term: 2, First: 2, Last: last, ID: id}}, Committed: last,
	}
}

// relation is what a member's and a cluster's history show, independently of the code under test.
type relation struct {
	own, cluster    *history.History
	contains, lacks bool
}

var relations = []relation{
	{},
	{own: upTo(20, 7)},
	{cluster: upTo(50, 7)},
	{own: upTo(20, 7), cluster: upTo(50, 7), contains: true},
	{own: upTo(90, 7), cluster: upTo(50, 7), lacks: true},
	{own: upTo(20, 8), cluster: upTo(50, 7), lacks: true},
}

// situation is a set of facts with its plan, and what Discard did under that plan.
type situation struct {
	Facts
	relation
	plan             Plan
	erased, setAside bool
}

func (s *situation) Erase() error    { s.erased = true; return nil }
func (s *situation) SetAside() error { s.setAside = true; return nil }

func (s *situation) discards() bool { return s.erased || s.setAside }

func (s *situation) superseded() bool { return s.Superseded != "" }

// chooser selects one of n alternatives.
type chooser func(n int) int

func pick[T any](choose chooser, values ...T) T { return values[choose(len(values))] }

// newSituation chooses a combination of facts that can be observed.
func newSituation(choose chooser) *situation {
	maybe := func() bool { return choose(2) == 1 }
	s := new(situation)
	d, c, r := &s.Disk, &s.Cluster, &s.Replacement
	d.Reason, d.Err, c.Err = "a reason", errors.New("bad disk"), errors.New("bad cluster")
	d.State = pick(choose, Empty, Usable, Reverted, Outdated, Removed, Damaged, Unusable,
		LeftBehind)
	d.Retried = d.State == Reverted && maybe()
	if d.State == LeftBehind {
		s.Kind, s.HostsTenants = pick(choose, Server, Pod), maybe()
	} else {
		s.Kind, s.Repairs = pick(choose, Server, Pod, Tenant), maybe()
	}
	s.Alone, s.Unwanted = maybe(), s.Kind != Server && maybe()
	s.Waited = pick(choose, 0, 2*PollWindow, time.Hour)
	if d.State == Empty {
		s.cluster, s.Timeout = pick(choose, nil, upTo(50, 7)), pick(choose, 0, NoTimeout)
		s.Founding = pick(choose, Founding{}, Founding{Allowed: true},
			Founding{Allowed: true, Evidence: "a backup"}, Founding{Allowed: true, Silent: "b"},
			Founding{Allowed: true, Pending: "b"}, Founding{Allowed: true, Earlier: "b"},
			Founding{Allowed: true, SetAside: "a path"}, Founding{Allowed: true, Ambiguous: "b"})
	} else {
		s.relation, s.Timeout = pick(choose, relations...), NoTimeout
		if s.Kind == Tenant && maybe() {
			s.Superseded = "recovered"
		}
	}
	d.Holdings.History, c.History = s.own, s.cluster
	d.Holdings.Intact = d.State != Empty && d.State != Damaged

	former := d.State == Removed || d.State == LeftBehind
	c.Slot = pick(choose, NotFound, Unlisted, Unused, Initial, Used, Mismatch)
	c.Quorum = c.Slot != NotFound && maybe()
	c.Foreign = former && !s.superseded() && maybe()
	c.Dismissed = (former || s.superseded()) && maybe()
	if r.Granted = s.Repairs && c.Quorum && maybe(); s.Repairs && !r.Granted {
		*r = pick(choose, Replacement{}, Replacement{Refusal: "no"}, Replacement{SelfService: true},
			Replacement{Duplicate: "http://a", SelfService: true})
	}
	r.Claimed = (s.Repairs || s.Kind == Pod) && maybe()

	s.plan = Decide(s.Facts)
	_ = s.plan.Discard(s)
	return s
}

// enumerate visits every situation or, with -short, a seeded sample.
func enumerate(visit func(*situation)) {
	if testing.Short() {
		random := rand.New(rand.NewPCG(1, 1))
		for range 30_000 {
			visit(newSituation(random.IntN))
		}
		return
	}
	// The choices count down like an odometer, whose last digit changes first.
	var choices []int
	for {
		i := -1
		visit(newSituation(func(n int) int {
			if i++; i == len(choices) {
				choices = append(choices, n-1)
			}
			return choices[i]
		}))
		for i >= 0 && choices[i] == 0 {
			i--
		}
		if i < 0 {
			return
		}
		choices = choices[:i+1]
		choices[i]--
	}
}

// rules has the invariants of the package. Each must hold wherever it applies.
var rules = map[string]func(*situation) (applies, holds bool){
	"1: files are deleted only with proof": func(s *situation) (bool, bool) {
		return s.erased, s.contains && !s.Cluster.Foreign && s.Disk.State == Removed
	},
	"1: data that the cluster lacks stays in place": func(s *situation) (bool, bool) {
		givenUp := (s.superseded() || s.Disk.State == LeftBehind) && s.Cluster.Dismissed
		return s.lacks && !givenUp || s.Cluster.Foreign, !s.discards()
	},
	"1: a member's intact data is replaced only with proof": func(s *situation) (bool, bool) {
		return s.discards() && s.Disk.Holdings.Intact, s.contains || s.Cluster.Dismissed
	},
	"1: no new member starts over files": func(s *situation) (bool, bool) {
		return s.plan.Action == Join || s.plan.Action == Bootstrap, s.Disk.State == Empty
	},
	"2: no peer stops a member with usable data": func(s *situation) (bool, bool) {
		return s.Disk.State == Usable && !s.superseded(), s.plan.Action == Resume
	},
	"3: a minority does not block a join to a quorum": func(s *situation) (bool, bool) {
		c := s.Cluster
		free := c.Slot == Unlisted || c.Slot == Unused || c.Slot == Initial
		return s.Disk.State == Empty && !s.Unwanted && c.Quorum && free,
			s.plan.Action != Wait && s.plan.Action != Refuse
	},
	"3: a recovery of the root stops no tenant": func(s *situation) (bool, bool) {
		return s.HostsTenants, s.plan.Action != Refuse
	},
	"4: evidence prevents a new cluster": func(s *situation) (bool, bool) {
		return s.plan.Action == Bootstrap && s.Cluster.Slot != Initial,
			s.Founding == Founding{Allowed: true} && !s.Replacement.Claimed &&
				s.Cluster.Slot == NotFound
	},
	"4: only a quorum overrides evidence": func(s *situation) (bool, bool) {
		f := s.Founding
		evidence := f.Evidence + f.Silent + f.Earlier + f.SetAside + f.Ambiguous
		return s.plan.Action == Bootstrap && (evidence != "" || s.Replacement.Claimed),
			s.Cluster.Quorum
	},
	"4: a sole member listens for its peers first": func(s *situation) (bool, bool) {
		return s.Alone && s.Repairs && s.Kind != Tenant && s.Cluster.Slot == NotFound &&
			s.Waited == 0, s.plan.Action != Bootstrap
	},
	"5: only a replacement or a retirement discards files": func(s *situation) (bool, bool) {
		return true, s.discards() == (s.plan.Action == Replace || s.plan.Action == Retire)
	},
	"5: a replacement has a usable disk and a membership": func(s *situation) (bool, bool) {
		slot := s.Cluster.Slot
		return s.plan.Action == Replace, s.Disk.State != Unusable && !s.Unwanted &&
			(s.Replacement.Granted || slot == Unlisted || slot == Unused)
	},
	"5: a join removes only a lost member of a quorum": func(s *situation) (bool, bool) {
		return s.plan.Action == Join && s.Cluster.Slot == Used,
			s.Cluster.Quorum && s.Replacement.SelfService && s.Replacement.Duplicate == ""
	},
	"5: discarding requires a quorum": func(s *situation) (bool, bool) {
		return s.discards(), s.Cluster.Quorum
	},
	"6: a new cluster bootstraps": func(s *situation) (bool, bool) {
		return s.Founding == Founding{Allowed: true} && s.Cluster.Slot == NotFound && !s.Unwanted &&
			!s.Replacement.Claimed && (s.Waited > 0 || !s.Repairs), s.plan.Action == Bootstrap
	},
	"6: a scale-up reuses a volume": func(s *situation) (bool, bool) {
		c := s.Cluster
		return s.Kind == Pod && s.Disk.State == Removed && !s.Unwanted && !s.lacks && c.Quorum &&
				!c.Foreign && c.Slot == Unlisted && (s.contains || c.Dismissed),
			s.plan.Action == Replace
	},
	"6: a superseded copy makes way, and is kept": func(s *situation) (bool, bool) {
		return s.superseded() && s.Cluster.Quorum && s.Cluster.Dismissed &&
			s.Disk.Holdings.Intact && s.Disk.State != Unusable, s.setAside
	},
	"6: a pod that is added again after a recovery joins": func(s *situation) (bool, bool) {
		c := s.Cluster
		return s.Disk.State == LeftBehind && c.Quorum && c.Slot == Unused && c.Dismissed &&
			!c.Foreign && !s.Unwanted, s.setAside
	},
	"6: a granted replacement proceeds": func(s *situation) (bool, bool) {
		state := s.Disk.State
		proven := s.contains || !s.Disk.Holdings.Intact && s.own == nil
		return s.Replacement.Granted && proven && !s.Unwanted && !s.superseded() &&
			!s.Cluster.Foreign && state != Usable && state != Unusable, s.plan.Action == Replace
	},
	"6: a member that the cluster lists waits for autopilot": func(s *situation) (bool, bool) {
		r := s.Replacement
		return s.Repairs && r.Claimed && r.Duplicate == "" && s.Cluster.Slot == Used &&
			s.Disk.State != Unusable, s.plan.Action != Refuse
	},
	"6: a new member waits for its cluster until the timeout": func(s *situation) (bool, bool) {
		return s.Disk.State == Empty && s.Cluster.Slot == NotFound && !s.Founding.Allowed &&
				!s.Unwanted && !s.Replacement.Claimed && s.Waited > 0,
			(s.plan.Action == Wait) == (s.Timeout == NoTimeout)
	},
	"6: a damaged member waits for its peers to return": func(s *situation) (bool, bool) {
		return s.Disk.State == Damaged && s.Repairs && (!s.Alone || s.Kind == Tenant) &&
			!s.Cluster.Quorum && s.Replacement.Duplicate == "", s.plan.Action == Wait
	},
	// With rule 2, every copy that can vote resumes whatever the others do, so no quorum of them
	// waits for each other.
	"6: an old copy resumes if there is no quorum": func(s *situation) (bool, bool) {
		return s.Disk.State == Reverted && s.Repairs && !s.Cluster.Quorum && !s.superseded() &&
			s.Waited == time.Hour && !(s.Unwanted && s.Kind == Pod), s.plan.Action == Resume
	},
	"no other failed member resumes": func(s *situation) (bool, bool) {
		return s.plan.Action == Resume && s.Disk.State != Usable,
			s.Disk.State == Reverted && !s.Cluster.Quorum && s.Waited > 0
	},
	"no assertion fails": func(s *situation) (bool, bool) {
		return true, s.brokenInvariant(s.decide()) == ""
	},
	"a plan has a reason, and a lasting wait a remedy": func(s *situation) (bool, bool) {
		p := s.plan
		return true, p.Reason != "" && (p.Err != nil) == (p.Action == Refuse) &&
			(p.Action != Wait || p.Routine || s.Waited == 0 || p.Remedy != "")
	},
}

func TestEveryPlanFollowsTheRules(t *testing.T) {
	applied, broken, total := map[string]bool{}, map[string]string{}, 0
	enumerate(func(s *situation) {
		total++
		for name, rule := range rules {
			if applies, holds := rule(s); applies {
				if applied[name] = true; !holds && broken[name] == "" {
					broken[name] = fmt.Sprintf("%+v\n%s: %v", s.Facts, s.plan.Action, s.plan)
				}
			}
		}
	})
	t.Logf("%d combinations of facts", total)
	for name := range rules {
		if !applied[name] {
			t.Errorf("rule %q never applies", name)
		} else if broken[name] != "" {
			t.Errorf("rule %q is broken by\n%s", name, broken[name])
		}
	}
}

func TestCorruptDatabaseKeepsTheVote(t *testing.T) {
	cause := errors.New("checksum mismatch")
	facts := Facts{Disk: Disk{State: Repairable, Err: cause}}
	if plan := Decide(facts); plan.Action != Repair || plan.Err != nil {
		t.Errorf("with peers: %+v", plan)
	}
	if facts.Alone = true; !errors.Is(Decide(facts).Err, cause) {
		t.Errorf("without peers: %+v", Decide(facts))
	}
}
