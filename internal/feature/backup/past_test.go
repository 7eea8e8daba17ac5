package backup

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/member/keys"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/replica/archive"
)

var pastSeeds = flag.Uint64("past.seeds", 2, "seeds of TestPastMatchesModel")

var pastPrefixes = []string{"/a/", "/b/", "/"}

// pastModel records every acknowledged write, and so knows the keys at each revision.
type pastModel struct {
	t      *testing.T
	rng    *rand.Rand
	member *membertest.Member

	mu sync.Mutex
	// writes has the new values of each revision; "" is a delete.
	writes map[int64]map[string]string
	// restored maps the first revision after a restore to the revision that was restored.
	restored map[int64]int64
	// pauses are times without a write in flight.
	pauses []subtree.Moment
}

// at returns the keys under prefix at a revision.
func (m *pastModel) at(prefix string, revision int64) map[string]string {
	state := map[string]string{}
	for ; revision > 1; revision-- {
		if from, ok := m.restored[revision]; ok {
			revision = from
		}
		for key, value := range m.writes[revision] {
			if _, ok := state[key]; !ok && strings.HasPrefix(key, prefix) {
				state[key] = value
			}
		}
	}
	maps.DeleteFunc(state, func(_, value string) bool { return value == "" })
	return state
}

func (m *pastModel) execute(ctx context.Context, txn *pb.TxnRequest) (*pb.TxnResponse, error) {
	resp, err := m.member.Keys.Txn(ctx, txn)
	if err == nil {
		m.record(txn, resp)
	}
	return resp, err
}

func (m *pastModel) record(txn *pb.TxnRequest, resp *pb.TxnResponse) {
	if !resp.Succeeded {
		return
	}
	written := map[string]string{}
	for i, op := range txn.Success {
		if put := op.GetRequestPut(); put != nil {
			written[string(put.Key)] = string(put.Value)
		} else if resp.Responses[i].GetResponseDeleteRange().Deleted > 0 {
			written[string(op.GetRequestDeleteRange().Key)] = ""
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(written) > 0 {
		m.writes[resp.Header.Revision] = written
	}
}

// write runs concurrent writers. One of them sometimes compacts.
func (m *pastModel) write(each int, compact bool) {
	var writers sync.WaitGroup
	for writer := range 4 {
		rng := rand.New(rand.NewPCG(m.rng.Uint64(), 0))
		writers.Go(func() {
			for range each {
				resp, err := m.execute(m.t.Context(), randomTxn(rng))
				if err == nil && compact && writer == 0 && rng.IntN(each) == 0 {
					_, err = m.member.Keys.Compact(m.t.Context(),
						&pb.CompactionRequest{Revision: resp.Header.Revision})
				}
				if err != nil && !strings.Contains(err.Error(), "compacted") {
					m.t.Error(err)
				}
			}
		})
	}
	writers.Wait()
}

func randomTxn(rng *rand.Rand) *pb.TxnRequest {
	txn := &pb.TxnRequest{}
	for _, n := range rng.Perm(16)[:1+rng.IntN(3)] {
		key := fmt.Append(nil, pastPrefixes[n%2], n)
		op := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
			RequestPut: &pb.PutRequest{Key: key, Value: fmt.Append(nil, "v", rng.IntN(9))},
		}}
		if rng.IntN(4) == 0 {
			op.Request = &pb.RequestOp_RequestDeleteRange{
				RequestDeleteRange: &pb.DeleteRangeRequest{Key: key},
			}
		}
		txn.Success = append(txn.Success, op)
	}
	return txn
}

// pause records a millisecond that follows all writes so far, and precedes all later ones.
func (m *pastModel) pause() {
	now := time.Now().UnixMilli()
	membertest.WaitFor(m.t, "the next millisecond",
		func() bool { return time.Now().UnixMilli() > now })
	m.pauses = append(m.pauses,
		subtree.Moment{Revision: m.member.Local.Revision(), Time: time.UnixMilli(now)})
}

// moment returns a random time or revision, and the revision that it stands for.
func (m *pastModel) moment() (subtree.Moment, int64) {
	if m.rng.IntN(2) == 0 {
		pause := m.pauses[m.rng.IntN(len(m.pauses))]
		return subtree.Moment{Time: pause.Time}, pause.Revision
	}
	revision := m.revision()
	return subtree.Moment{Revision: revision}, revision
}

func (m *pastModel) revision() int64 {
	return slices.Sorted(maps.Keys(m.writes))[m.rng.IntN(len(m.writes))]
}

func (m *pastModel) prefix() string { return pastPrefixes[m.rng.IntN(len(pastPrefixes))] }

func (m *pastModel) source() subtree.Source {
	return subtree.Source{
		KV: m.member.Keys, Past: m.member.Keys, Leases: m.member.Leases, MaxBytes: 1 << 20,
		AuthEnabled: func() bool { return false },
		Limits:      subtree.Limits{TxnOps: 5, RequestBytes: 1 << 20},
	}
}

func (m *pastModel) expect(what, prefix string, at subtree.Moment, want map[string]string) {
	m.t.Helper()
	exported, err := m.source().Export(m.t.Context(), prefix, at, false)
	got := map[string]string{}
	for _, e := range exported.Entries {
		got[prefix+e.Key] = string(e.Value)
	}
	if err != nil || !maps.Equal(got, want) {
		m.t.Fatalf("%s of %s at %v: got %v, %v; want %v", what, prefix, at, got, err, want)
	}
}

func (m *pastModel) checkRead() {
	prefix := m.prefix()
	at, revision := m.moment()
	m.expect("read", prefix, at, m.at(prefix, revision))
}

// checkHistory compares the changes from one moment up to a later one.
func (m *pastModel) checkHistory() {
	prefix := m.prefix()
	since, first := m.moment()
	until, last := m.moment()
	if first > last {
		since, first, until, last = until, last, since, first
	}
	if !since.Time.IsZero() { // the span starts after the pause
		since.Time, first = since.Time.Add(time.Millisecond), first+1
	}
	var want, got []string
	for _, revision := range slices.Sorted(maps.Keys(m.writes)) {
		for key, value := range m.writes[revision] {
			if first <= revision && revision <= last && strings.HasPrefix(key, prefix) {
				want = append(want, fmt.Sprintf("%020d %s %s", revision, key, value))
			}
		}
	}
	limit := m.rng.IntN(2) * m.rng.IntN(30)
	more := false
	err := m.source().Changes(m.t.Context(), &keyspb.ChangesRequest{
		Key: []byte(prefix), RangeEnd: []byte(prefix + "~"), Since: since.Message(),
		Until: until.Message(), Limit: int64(limit), MaxValueBytes: math.MaxInt64,
	}, func(resp *keyspb.ChangesResponse) error {
		for _, c := range resp.Changes {
			got = append(got, fmt.Sprintf("%020d %s %s", c.Revision, c.Key, c.Value))
		}
		more = resp.More
		return nil
	})
	slices.Sort(want)
	slices.Sort(got)
	if more && limit > 0 && limit <= len(got) && len(got) <= len(want) {
		want = want[len(want)-len(got):]
	}
	if err != nil || !slices.Equal(got, want) {
		m.t.Fatalf("changes of %s from %v to %v, limit %d: %v\ngot  %q\nwant %q", prefix, since,
			until, limit, err, got, want)
	}
}

// undo applies an undo, after a colleague has written if it is concurrent.
func (m *pastModel) undo(o subtree.UndoOptions, concurrent bool) subtree.Revisions {
	m.t.Helper()
	ctx := m.t.Context()
	plan, err := m.source().PlanUndo(ctx, o)
	if err != nil {
		m.t.Fatalf("plan %+v: %v", o, err)
	}
	schedule, err := m.source().Check(ctx, plan)
	if concurrent {
		m.write(1, false)
	}
	a := subtree.Applier{Source: m.source(), Execute: m.execute, SkipConflicts: true}
	if err := errors.Join(err, a.Apply(ctx, plan, schedule)); err != nil {
		m.t.Fatalf("apply %+v: %v", o, err)
	}
	return a.Revisions
}

// checkReturn returns a prefix to a moment beside other writers, and then undoes that.
func (m *pastModel) checkReturn() {
	prefix := m.prefix()
	to, revision := m.moment()
	seen := m.member.Local.Revision()
	written := m.undo(subtree.UndoOptions{Prefixes: []string{prefix}, To: to}, true)
	now := m.member.Local.Revision()
	withColleague := now
	if len(written) > 0 {
		withColleague = written[0].First - 1
	}
	want := m.at("/", withColleague)
	then, before := m.at(prefix, revision), m.at(prefix, seen)
	for n := range 16 {
		key := fmt.Sprint(pastPrefixes[n%2], n)
		isUnseen := false
		for r := seen + 1; r <= withColleague; r++ {
			_, isWritten := m.writes[r][key]
			// A key that was created and deleted again looks unchanged.
			isUnseen = isUnseen || (isWritten && before[key]+want[key] != "")
		}
		if strings.HasPrefix(key, prefix) && !isUnseen {
			want[key] = then[key]
		}
	}
	maps.DeleteFunc(want, func(_, value string) bool { return value == "" })
	m.expect(fmt.Sprint("return of ", prefix, to), "/", subtree.Moment{}, want)
	if len(written) > 0 && m.rng.IntN(2) == 0 {
		m.undo(subtree.UndoOptions{Prefixes: []string{prefix}, Revert: written}, false)
		m.expect("undo of the undo", "/", subtree.Moment{}, m.at("/", withColleague))
	}
}

// checkRevert reverts one revision.
func (m *pastModel) checkRevert() {
	revision := m.revision()
	want, before := m.at("/", m.member.Local.Revision()), m.at("/", revision-1)
	for key, value := range m.writes[revision] {
		if want[key] == value {
			want[key] = before[key]
		}
	}
	maps.DeleteFunc(want, func(_, value string) bool { return value == "" })
	o := subtree.UndoOptions{Prefixes: []string{""}}
	o.Revert.Add(revision, revision)
	m.undo(o, false)
	m.expect(fmt.Sprint("revert of ", revision), "/", subtree.Moment{}, want)
}

func (m *pastModel) run(rounds int) {
	m.awaitArchive()
	for range rounds {
		m.write(6, true)
		m.pause()
		m.checkRead()
		m.checkHistory()
		m.checkReturn()
		m.checkRevert()
	}
}

func (m *pastModel) awaitArchive() {
	err := archiverOf(m.member).Wait(m.t.Context(), m.member.Local.Engine.Status().Applied)
	if err != nil {
		m.t.Fatal(err)
	}
}

// restore replaces the member with one that has the keys of an earlier revision.
func (m *pastModel) restore(to archive.Store) {
	m.write(1, false) // the archive must reach the time of the last pause
	m.awaitArchive()
	fs, revision := vfs.NewMem(), m.revision()
	err := m.member.Close()
	_, restoreErr := membertest.Restore(m.t.Context(), membertest.SoleConfig(fs), &restore.Job{
		Source:  &restore.Archive{Store: to, Point: archive.Point{Label: uint64(revision)}},
		Fencing: &restore.Fencing{Archive: to},
	})
	if err := errors.Join(err, restoreErr); err != nil {
		m.t.Fatal(err)
	}
	m.member = openArchived(m.t, fs, to)
	m.restored[m.member.Local.Revision()] = revision
	m.awaitArchive()
	m.pause() // a time at which the new cluster has no change of its own
}

// TestPastMatchesModel checks reads at a moment, lists of changes and undos, through compactions,
// concurrent writers and a restore to an earlier revision.
func TestPastMatchesModel(t *testing.T) {
	testrun.RequireE2E(t)
	t.Parallel()
	for seed := range *pastSeeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			to, err := archive.OpenDirectory(t.TempDir(), false)
			if err != nil {
				t.Fatal(err)
			}
			m := &pastModel{
				t: t, rng: rand.New(rand.NewPCG(seed, 0)),
				member: openArchived(t, vfs.NewMem(), to),
				writes: map[int64]map[string]string{}, restored: map[int64]int64{},
			}
			defer func() { m.member.Close() }()
			m.run(6)
			m.restore(to)
			m.checkRead()
			m.run(6)
		})
	}
}

// TestPastOfAnotherClusterIsNotServed gives a member the archive of an unrelated cluster.
func TestPastOfAnotherClusterIsNotServed(t *testing.T) {
	t.Parallel()
	to, err := archive.OpenDirectory(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	other := &pastModel{t: t, member: openArchived(t, vfs.NewMem(), to)}
	other.member.MustPut(t, "k", "secret")
	other.member.MustPut(t, "k", "secret")
	other.awaitArchive()
	other.member.Close()

	own := &pastModel{t: t, member: openArchived(t, vfs.NewMem(), to)}
	defer own.member.Close()
	own.member.MustPut(t, "k", "own")
	own.member.MustPut(t, "k", "own")
	membertest.MustSucceed(t)(own.member.Keys.Compact(t.Context(),
		&pb.CompactionRequest{Revision: 3}))
	got, err := own.source().Export(t.Context(), "k", subtree.Moment{Revision: 2}, false)
	if !errors.Is(err, keys.ErrNoHistory) || !strings.Contains(err.Error(), "has not written") {
		t.Errorf("got %q, %v", got.Entries, err)
	}
}
