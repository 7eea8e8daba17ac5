package raftadmin

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/api/raftadmin/raftadminpb"
	"github.com/kvorum/kvorum/replica"
)

// rowsText formats the fake's member table with its configuration index.
func rowsText(m *fakeMember) string {
	table := m.Table()
	var out []string
	for _, r := range newDirectory(table.Rows, 0xa).rows {
		out = append(out, r.id+" "+r.address+" "+r.suffrage().String())
	}
	return fmt.Sprintf("%d: %s", table.ConfigIndex, strings.Join(out, ", "))
}

// TestMembers runs a series of membership changes. Each step has a request, the expected Await
// result, and the resulting table.
func TestMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeMember()
		s, _ := startService(t, m, nil)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		addVoter := func(id, address string, previous uint64) func() (*raftadminpb.Future, error) {
			return func() (*raftadminpb.Future, error) {
				return s.AddVoter(ctx, &raftadminpb.AddVoterRequest{
					Id: id, Address: address, PreviousIndex: previous,
				})
			}
		}
		addNonvoter := func(id, address string, previous uint64) func() (
			*raftadminpb.Future, error,
		) {
			return func() (*raftadminpb.Future, error) {
				return s.AddNonvoter(ctx, &raftadminpb.AddNonvoterRequest{
					Id: id, Address: address, PreviousIndex: previous,
				})
			}
		}
		demote := func(id string, previous uint64) func() (*raftadminpb.Future, error) {
			return func() (*raftadminpb.Future, error) {
				return s.DemoteVoter(ctx, &raftadminpb.DemoteVoterRequest{
					Id: id, PreviousIndex: previous,
				})
			}
		}
		remove := func(id string, previous uint64) func() (*raftadminpb.Future, error) {
			return func() (*raftadminpb.Future, error) {
				return s.RemoveServer(ctx, &raftadminpb.RemoveServerRequest{
					Id: id, PreviousIndex: previous,
				})
			}
		}
		const ab, c = "nodeA h:1 VOTER, nodeB h:2,i:2 VOTER", "c h:3 NONVOTER"
		for _, step := range []struct {
			what   string
			do     func() (*raftadminpb.Future, error)
			answer string
			table  string // empty if unchanged
		}{
			{"add an existing voter", addVoter("nodeB", "h:2,i:2", 0), "index 4", ""},
			{
				"the same with a stale index", addVoter("nodeB", "h:2,i:2", 3),
				"configuration changed since 3 (latest is 4)", "",
			},
			{
				"change the address", addVoter("nodeB", "http://h:2", 4), "index 5",
				"5: " + c + ", nodeA h:1 VOTER, nodeB h:2 VOTER",
			},
			{
				"restore the address", addNonvoter("nodeB", "h:2,i:2", 0), "index 6",
				"6: " + c + ", " + ab,
			},
			{
				"add a learner", addNonvoter("d", "h:4", 6), "index 7",
				"7: " + c + ", d h:4 NONVOTER, " + ab,
			},
			{"the same again", addNonvoter("d", "h:4", 0), "index 7", ""},
			{
				"promote the learner", addVoter("d", "h:4", 0), "index 8",
				"9: " + c + ", d h:4 VOTER, " + ab,
			},
			{
				"promote a member added through another API", addVoter("nodeC", "h:3", 0), "index 10",
				"11: c h:3 VOTER, d h:4 VOTER, " + ab,
			},
			{
				"demote a voter", demote("d", 11), "index 12",
				"12: c h:3 VOTER, d h:4 NONVOTER, " + ab,
			},
			{"the same again", demote("d", 0), "index 12", ""},
			{
				"remove by an uppercase hexadecimal ID", remove("C", 0),
				`no member has this ID: "C": use GetConfiguration to list the members`, "",
			},
			{"remove a member", remove("c", 12), "index 13", "13: d h:4 NONVOTER, " + ab},
			{
				"remove with a stale index", remove("d", 12),
				"configuration changed since 12 (latest is 13)", "",
			},
			{
				"remove a removed member", remove("c", 0),
				`no member has this ID: "c": use GetConfiguration to list the members`, "",
			},
			{
				"demote a removed member", demote("c", 0),
				`no member has this ID: "c": use GetConfiguration to list the members`, "",
			},
			{"without an address", addVoter("e", "", 0), "address is missing", ""},
			{
				"an invalid name", addVoter("e=f", "h:5", 0),
				`the ID is not a valid member name: "e=f"`, "",
			},
			{"no name", addNonvoter("", "h:5", 0), `the ID is not a valid member name: ""`, ""},
			{
				"a long name", addNonvoter(strings.Repeat("e", maxIDBytes+1), "h:5", 0),
				`the ID is not a valid member name: "` + strings.Repeat("e", maxIDBytes), "",
			},
		} {
			before := rowsText(m)
			f, err := step.do()
			synctest.Wait()
			m.promoteIfAny()
			if got := await(t, s, f, err); !strings.HasPrefix(got, step.answer) {
				t.Errorf("%s: got %q, want %q", step.what, got, step.answer)
			}
			if step.table == "" {
				step.table = before
			}
			if got := rowsText(m); got != step.table {
				t.Errorf("%s:\ngot  %s\nwant %s", step.what, got, step.table)
			}
		}
	})
}

// promoteIfAny calls promote if any learner has AutoPromote set.
func (m *fakeMember) promoteIfAny() {
	for _, r := range m.Table().Rows {
		if r.AutoPromote {
			m.promote()
			return
		}
	}
}

// TestChangesAreForTheConfigurationThatWasSeen injects a concurrent membership change between
// planning a change and applying it.
func TestChangesAreForTheConfigurationThatWasSeen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeMember()
		s, _ := startService(t, m, nil)
		other := func() {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.table.Rows = append(m.table.Rows[:len(m.table.Rows):len(m.table.Rows)], Row{
				ID: 0x77, Name: "d", PeerURLs: []string{"http://h:4"}, IsLearner: true,
			})
			m.table.ConfigIndex++
		}
		m.before = other
		f, err := s.AddNonvoter(t.Context(), &raftadminpb.AddNonvoterRequest{
			Id: "d", Address: "h:4", PreviousIndex: 4,
		})
		if got := await(t, s, f, err); got != "configuration changed since 4 (latest is 5)" {
			t.Errorf("with a condition: %s", got)
		}
		m = newFakeMember()
		s, _ = startService(t, m, nil)
		m.before = other
		f, err = s.AddNonvoter(t.Context(),
			&raftadminpb.AddNonvoterRequest{Id: "d", Address: "h:4"})
		if got := await(t, s, f, err); got != "index 5" || m.changes != 0 {
			t.Errorf("without a condition, after a concurrent identical change: %s, %d changes",
				got,
				m.changes)
		}
		m.fail = replica.ErrReconfiguring
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		f, err = s.RemoveServer(ctx, &raftadminpb.RemoveServerRequest{Id: "d"})
		if got := await(t, s, f, err); got != "another configuration change is in progress" {
			t.Errorf("during a long concurrent change: %s", got)
		}
	})
}

func TestAVoterThatDoesNotStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeMember()
		s, _ := startService(t, m, nil)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		start := time.Now()
		f, err := s.AddVoter(ctx, &raftadminpb.AddVoterRequest{Id: "d", Address: "h:4"})
		if got := await(t, s, f,
			err); got != `the member was added but is not a voter yet: it will be promoted once it has started and caught up: "d"` || time.Since(start) != time.Minute {
			t.Errorf("after %v: %s", time.Since(start), got)
		}
		if got := rowsText(m); !strings.Contains(got, "d h:4 STAGING") {
			t.Error(got)
		}
		f, err = s.AddVoter(t.Context(), &raftadminpb.AddVoterRequest{Id: "d", Address: "h:4"})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		m.mu.Lock()
		m.table.Rows = m.table.Rows[:3]
		m.mu.Unlock()
		if got := await(t, s, f, err); got != `"d" was removed before it was promoted to voter` {
			t.Error(got)
		}
	})
}

// TestSelfRemovalWithoutTheCommit stops the member, as removed, before it applies its change.
func TestSelfRemovalWithoutTheCommit(t *testing.T) {
	stopped := fmt.Errorf("%w: %w", replica.ErrUnknown, replica.ErrRemoved)
	for _, c := range []struct {
		id       string
		previous uint64
		ok       bool
	}{{"nodeA", 0, true}, {"nodeA", 4, false}, {"nodeB", 0, false}} {
		m := newFakeMember()
		s, _ := startService(t, m, nil)
		m.before = func() { m.fail = stopped }
		f, err := s.RemoveServer(t.Context(),
			&raftadminpb.RemoveServerRequest{Id: c.id, PreviousIndex: c.previous})
		if got := await(t, s, f, err); c.ok != (got == "index 0") {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
