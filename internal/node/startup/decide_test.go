package startup

import (
	"errors"
	"fmt"
	"slices"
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

// vary returns a function that calls next with each of the values in *field.
func vary[T any](next func(), field *T, values ...T) func() {
	return func() {
		for _, *field = range values {
			next()
		}
	}
}

// enumerate visits every combination of facts that can be observed.
func enumerate(visit func(*situation)) {
	s := new(situation)
	d, c, r := &s.Disk, &s.Cluster, &s.Replacement
	d.Reason, d.Err, c.Err = "a reason", errors.New("bad disk"), errors.New("bad cluster")
	each := func() {
		if c.Quorum && c.Slot == NotFound || r.Granted && !c.Quorum ||
			!s.Repairs && *r != (Replacement{Claimed: r.Claimed && s.Kind == Pod}) ||
			s.superseded() && (s.Kind != Tenant || d.State == Empty || c.Foreign) ||
			c.Dismissed && !s.superseded() && d.State != Removed && d.State != LeftBehind ||
			d.State == LeftBehind && (s.Kind == Tenant || s.Repairs) ||
			s.Unwanted && s.Kind == Server || d.State == Empty && s.own != nil ||
			d.State != Empty && (s.Founding.Allowed || s.Timeout == 0) ||
			d.State != Removed && d.State != LeftBehind && c.Foreign ||
			d.State != Reverted && d.Retried {
			return
		}
		d.Holdings.History, c.History = s.own, s.cluster
		d.Holdings.Intact = d.State != Empty && d.State != Damaged
		for _, s.HostsTenants = range slices.Compact([]bool{false, d.State == LeftBehind}) {
			s.plan, s.erased, s.setAside = Decide(s.Facts), false, false
			_ = s.plan.Discard(s)
			visit(s)
		}
	}
	for _, flag := range []*bool{
		&s.Repairs, &s.Unwanted, &s.Alone, &d.Retried, &c.Quorum, &c.Foreign, &r.Claimed,
		&c.Dismissed,
	} {
		each = vary(each, flag, false, true)
	}
	each = vary(each, r, Replacement{}, Replacement{Granted: true}, Replacement{Refusal: "no"},
		Replacement{Duplicate: "http://a", SelfService: true}, Replacement{SelfService: true})
	each = vary(each, &s.Founding, Founding{}, Founding{Allowed: true},
		Founding{Allowed: true, Evidence: "a backup"}, Founding{Allowed: true, Silent: "b"},
		Founding{Allowed: true, Pending: "b"}, Founding{Allowed: true, Earlier: "b"},
		Founding{Allowed: true, SetAside: "a path"})
	each = vary(each, &s.Superseded, "", "recovered")
	each = vary(each, &s.relation, relations...)
	each = vary(each, &s.Kind, Server, Pod, Tenant)
	each = vary(each, &d.State, Empty, Usable, Reverted, Outdated, Removed, Damaged, Unusable,
		LeftBehind)
	each = vary(each, &c.Slot, NotFound, Unlisted, Unused, Initial, Used, Mismatch)
	each = vary(each, &s.Waited, 0, 2*PollWindow, time.Hour)
	vary(each, &s.Timeout, 0, NoTimeout)()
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
		evidence := f.Evidence + f.Silent + f.Earlier + f.SetAside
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
	"a plan has a reason, and a lasting wait a remedy": func(s *situation) (bool, bool) {
		p := s.plan
		return true, p.Reason != "" && (p.Err != nil) == (p.Action == Refuse) &&
			(p.Action != Wait || p.Routine || s.Waited == 0 || p.Remedy != "")
	},
}

func TestR65EveryPlanFollowsTheRules(t *testing.T) {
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
