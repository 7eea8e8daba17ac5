package bootstrap

import (
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// world is a set of members whose bootstrap rounds are driven by the test.
type world struct {
	t       *testing.T
	count   int
	members []*fakeMember
	// begun maps each member set that became a cluster to the members that started in it.
	begun map[string][]string
	// lost reports whether a response is dropped.
	lost func(from, at *fakeMember) bool
}

// fakeMember is a member with its disk.
type fakeMember struct {
	w      *world
	name   string
	fs     *vfs.MemFS
	expect *Expect // nil while it is down
	joins  bool    // OnlyJoins
	member Members // the cluster in which it runs, if any
}

func (m *fakeMember) url() string { return "http://" + m.name + ":2380" }

func (m *fakeMember) String() string { return m.name }

// start starts the member from its disk.
func (m *fakeMember) start() {
	if m.member != nil {
		return
	}
	var err error
	if m.expect, err = NewExpect(ExpectConfig{
		Name: m.name, PeerURLs: []string{m.url()}, Token: "t", Count: m.w.count,
		FS: m.fs, Dir: "data", ClusterID: textID, OnlyJoins: m.joins,
	}); err != nil {
		m.w.t.Fatal(err)
	}
}

func textID(m Members) uint64 {
	h := fnv.New64a()
	h.Write([]byte(m.String()))
	return h.Sum64()
}

func (m *fakeMember) probe() (found []ProbeResult, failed []error) {
	for _, other := range m.w.members {
		a := Address{URL: other.url()}
		switch {
		case m.w.lost != nil && m.w.lost(m, other):
			failed = append(failed, fmt.Errorf("%s: lost", a.URL))
		case other.member != nil:
			found = append(found, ProbeResult{At: a.URL, Cluster: other.cluster()})
		case other.expect == nil:
			failed = append(failed, fmt.Errorf("%s: connection refused", a.URL))
		default:
			c := other.expect.self
			found = append(found, ProbeResult{At: a.URL, Candidate: &c})
		}
	}
	return found, failed
}

func (m *fakeMember) cluster() *Cluster {
	c := &Cluster{ID: textID(m.member), At: m.url()}
	for name, urls := range m.member {
		c.Members = append(c.Members, Member{ID: 1, Name: name, PeerURLs: urls})
	}
	return c
}

// step runs one round of a member and returns its outcome or its reason for waiting.
func (m *fakeMember) step() string {
	if m.expect == nil || m.member != nil {
		return ""
	}
	out, waits, err := m.expect.Step(m.probe())
	switch {
	case err != nil:
		return "error: " + err.Error()
	case out.Running != nil && out.Begin == nil:
		m.expect = nil
		return "joins"
	case out.Begin != nil:
		m.member = out.Begin
		m.w.begun[out.Begin.String()] = append(m.w.begun[out.Begin.String()], m.name)
		return "begins " + out.Begin.names()
	}
	return waits
}

func newWorld(t *testing.T, count, members int) *world {
	w := &world{t: t, count: count, begun: make(map[string][]string)}
	for i := range members {
		m := &fakeMember{w: w, name: string(rune('a' + i)), fs: vfs.NewMem()}
		w.members = append(w.members, m)
	}
	return w
}

func TestMembersBootstrapTogether(t *testing.T) {
	w := newWorld(t, 3, 3)
	a, b, c := w.members[0], w.members[1], w.members[2]
	want := func(m *fakeMember, text string) {
		t.Helper()
		if got := m.step(); !strings.Contains(got, text) {
			t.Fatalf("%s: %q, want %q", m.name, got, text)
		}
	}
	a.start()
	want(a, "found 1 of 3 members: a; http://b:2380: connection refused; http://c:2380: "+
		"connection refused")
	b.start()
	want(b, "found 2 of 3 members: a, b; http://c:2380: connection refused")
	c.start()
	want(c, "a does not see the same members yet")
	want(a, "b does not see the same members yet")
	want(b, "a has not agreed yet") // b has agreed
	want(c, "a has not agreed yet") // c has agreed
	want(a, "begins a, b, c")       // a agreed in the same round
	// b restarts and keeps its agreement.
	b.expect = nil
	b.start()
	if b.expect.self.Agreed == "" {
		t.Fatal("b lost its agreement")
	}
	c.expect = nil
	w.lost = func(_, at *fakeMember) bool { return at == c }
	want(b, "begins a, b, c") // because a is running
	w.lost = nil
	c.start()
	want(c, "begins a, b, c")
	// A member without a record joins.
	w.members = append(w.members, &fakeMember{w: w, name: "d", fs: vfs.NewMem()})
	w.members[3].start()
	want(w.members[3], "joins")
}

func TestMoreMembersThanExpected(t *testing.T) {
	w := newWorld(t, 2, 3)
	for _, m := range w.members {
		m.start()
	}
	for range 5 {
		for _, m := range w.members {
			m.step()
		}
	}
	if got := w.members[0].step(); !strings.Contains(got,
		"found 3 members (a, b, c), but --bootstrap-expect is 2") || len(w.begun) > 0 {
		t.Fatalf("%q, begun %v", got, w.begun)
	}
	// The other two bootstrap once the third has disappeared from DNS.
	w.members = w.members[:2]
	for range 3 {
		for _, m := range w.members {
			m.step()
		}
	}
	if len(w.begun["a=http://a:2380,b=http://b:2380"]) != 2 {
		t.Fatalf("begun %v", w.begun)
	}
}

// TestOnlyJoins checks that such a member is not counted, waits for the others' cluster, and
// ignores its bootstrap record.
func TestOnlyJoins(t *testing.T) {
	w := newWorld(t, 2, 4)
	c, d := w.members[2], w.members[3]
	c.joins, d.joins = true, true
	if err := writeRecord(d.fs, "data", record{
		Format: recordFormat, Token: "t", Members: Members{"d": {d.url()}, "x": {"http://x:1"}},
	}); err != nil {
		t.Fatal(err)
	}
	for _, m := range w.members {
		m.start()
	}
	if got := c.step(); got != "no cluster is running, and this member only joins one" {
		t.Errorf("%q", got)
	}
	for range 4 {
		w.members[0].step()
		w.members[1].step()
	}
	if len(w.begun["a=http://a:2380,b=http://b:2380"]) != 2 {
		t.Fatalf("begun %v", w.begun)
	}
	if got := c.step() + " " + d.step(); got != "joins joins" {
		t.Errorf("%q", got)
	}
}

// TestNeverTwoClusters checks that at most one cluster is bootstrapped while members start,
// crash, restart and lose responses, and DNS returns changing subsets. There are fewer than twice
// the expected number of members, because two disjoint sets cannot detect each other.
func TestNeverTwoClusters(t *testing.T) {
	begun := 0
	for seed := range uint64(400) {
		r := rand.New(rand.NewPCG(seed, 0))
		w := newWorld(t, 1+r.IntN(4), 1)
		w.members = nil
		for i := range w.count + r.IntN(w.count) {
			w.members = append(w.members, &fakeMember{
				w: w, name: string(rune('a' + i)), fs: vfs.NewMem(),
			})
		}
		all := w.members
		loss := r.IntN(3)
		w.lost = func(_, _ *fakeMember) bool { return r.IntN(10) < 3*loss }
		for range 300 {
			m := all[r.IntN(len(all))]
			switch p := r.IntN(20); {
			case p == 0 && m.expect != nil:
				m.expect = nil // killed
			case p < 4 && m.expect == nil:
				m.start()
			case p == 4:
				w.members = nil // the members in DNS
				for _, i := range r.Perm(len(all))[:w.count+r.IntN(len(all)-w.count+1)] {
					w.members = append(w.members, all[i])
				}
			default:
				m.step()
			}
		}
		w.members, w.lost = all[:w.count], nil
		for range 8 {
			for _, m := range w.members {
				if m.expect == nil {
					m.start()
				}
				m.step()
			}
		}
		if len(w.begun) > 1 {
			t.Fatalf("seed %d: %d clusters: %v", seed, len(w.begun), w.begun)
		}
		begun += len(w.begun)
	}
	if t.Logf("%d of 400 runs bootstrapped a cluster", begun); begun < 200 {
		t.Errorf("only %d of 400 runs bootstrapped a cluster", begun)
	}
}

func TestConflicts(t *testing.T) {
	self := Candidate{
		Instance: "i", Name: "a", PeerURLs: []string{"http://a:1"}, Token: "t", Expect: 2,
	}
	for _, test := range []struct {
		c    Candidate
		want string
	}{
		{
			Candidate{
				Instance: "j", Name: "b", PeerURLs: []string{"http://b:1"}, Token: "t", Expect: 2,
			}, "",
		},
		{
			Candidate{
				Instance: "i", Name: "a", PeerURLs: []string{"http://a:1"}, Token: "t", Expect: 2,
			}, "",
		},
		{
			Candidate{
				Instance: "j", Name: "a", PeerURLs: []string{"http://b:1"}, Token: "t", Expect: 2,
			}, "two members are named a",
		},
		{
			Candidate{
				Instance: "j", Name: "b", PeerURLs: []string{"http://b:1"}, Token: "t", Expect: 3,
			}, "b at X expects 3 members, but this member expects 2",
		},
		{
			Candidate{
				Instance: "j", Name: "b", PeerURLs: []string{"http://b:1"}, Token: "u", Expect: 2,
			}, `cluster token "u", but this member has "t"`,
		},
		{
			Candidate{
				Instance: "j", Name: "b", PeerURLs: []string{"http://a:1"}, Token: "t", Expect: 2,
			}, "a and b have the same peer URL http://a:1",
		},
	} {
		v := view{candidates: map[string]Candidate{"a": self}}
		got := v.add(test.c, "X", self, map[string]string{"http://a:1": "a"})
		if test.want == "" && got != "" || !strings.Contains(got, test.want) {
			t.Errorf("%+v: %q, want %q", test.c, got, test.want)
		}
	}
}

// TestAgreementIsFinal checks that a member keeps its agreement when it finds other members or
// another cluster.
func TestAgreementIsFinal(t *testing.T) {
	w := newWorld(t, 2, 3)
	a, b, c := w.members[0], w.members[1], w.members[2]
	if err := writeRecord(a.fs, "data", record{
		Format: 1, Token: "t", Members: Members{"a": {a.url()}, "b": {b.url()}},
	}); err != nil {
		t.Fatal(err)
	}
	a.start()
	c.start()
	w.members = []*fakeMember{a, c}
	for range 3 {
		c.step()
		if got := a.step(); !strings.Contains(got,
			"agreed to bootstrap the cluster a=http://a:2380,b=http://b:2380, but found") &&
			!strings.Contains(got, "does not see") {
			t.Fatalf("%q", got)
		}
	}
	c.expect, c.member = nil, Members{"c": {c.url()}}
	if got := a.step(); !strings.Contains(got, "remove the file BOOTSTRAP") {
		t.Fatalf("%q", got)
	}
	_, err := NewExpect(ExpectConfig{
		Name: "a", PeerURLs: []string{"http://other:1"}, Token: "t", Count: 2, FS: a.fs,
		Dir: "data",
	})
	if !errors.Is(err, ErrConflict) {
		t.Fatalf("%v", err)
	}
	for _, n := range []int{0, MaxExpect + 1} {
		if _, err := NewExpect(ExpectConfig{
			Name: "a", Count: n, FS: a.fs, Dir: "data",
		}); err == nil {
			t.Errorf("a count of %d was accepted", n)
		}
	}
}

// TestProbe probes a real HTTP server.
func TestProbe(t *testing.T) {
	w := newWorld(t, 3, 1)
	w.members[0].start()
	answers := map[string]string{}
	server := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		text, ok := answers[r.URL.Path]
		switch {
		case text == "candidate":
			w.members[0].expect.ServeHTTP(rw, r)
		case !ok:
			http.NotFound(rw, r)
		default:
			rw.Header().Set(clusterHeader, "1000")
			_, _ = rw.Write([]byte(text))
		}
	}))
	defer server.Close()
	for _, test := range []struct {
		answers map[string]string
		want    string
	}{
		{map[string]string{CandidatePath: "candidate"}, "candidate a [http://a:2380]"},
		{
			map[string]string{membersPath: `[{"id":7,"peerURLs":["http://b:1"],"name":"b"}]`},
			"cluster 1000 [{7 [http://b:1] false b [] false}]",
		},
		{map[string]string{CandidatePath: `{}`}, "incomplete bootstrap response"},
		{map[string]string{CandidatePath: `no`}, "is not a valid peer API response"},
		{map[string]string{membersPath: `[]`}, "check that this is a peer address"},
		{
			map[string]string{membersPath: strings.Repeat(" ", MaxResponseBytes+1)},
			"exceeds 1048576 bytes",
		},
		{nil, errNotServing.Error()},
	} {
		answers = test.answers
		got := ""
		a, err := PeerClient{}.Probe(t.Context(), Address{URL: server.URL})
		switch {
		case err != nil:
			got = err.Error()
		case a.Candidate != nil:
			got = fmt.Sprint("candidate ", a.Candidate.Name, " ", a.Candidate.PeerURLs)
		default:
			got = fmt.Sprintf("cluster %x %v", a.Cluster.ID, a.Cluster.Members)
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%v: %q, want %q", test.answers, got, test.want)
		}
	}
	answers = map[string]string{CandidatePath: "candidate"}
	found, failed := PeerClient{}.ProbeAll(t.Context(),
		slices.Repeat([]Address{{URL: server.URL}, {URL: "http://127.0.0.1:1"}}, maxConcurrentProbes))
	if len(found) != maxConcurrentProbes || len(failed) != maxConcurrentProbes {
		t.Errorf("%d found, %d failed", len(found), len(failed))
	}
}
