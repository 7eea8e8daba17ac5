package store

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// TestApplyIsTotal applies randomly corrupted commands. Each must yield a result, a rejected one
// must change nothing, and the proposer and a follower must reach the same state.
func TestApplyIsTotal(t *testing.T) {
	rng := rand.New(rand.NewPCG(10, 10))
	leader, follower := mustCreate(t, testOptions(vfs.NewMem())), mustCreate(t,
		testOptions(vfs.NewMem()))
	defer mustClose(t, leader)
	defer mustClose(t, follower)
	s := newScript(t, rng)
	defer s.close()
	rejected, done := 0, 0
	for range 3000 {
		req, _, _ := s.request()
		c := commands(t, req)[0]
		for range rng.IntN(3) {
			if len(c) == 0 {
				break
			}
			switch i := rng.IntN(len(c)); rng.IntN(3) {
			case 0:
				c[i] ^= 1 << rng.IntN(8)
			case 1:
				c = c[:i]
			default:
				c = append(c, c[i:]...)
			}
		}
		if applyAnything(t, leader, follower, c) != nil {
			rejected++
		} else {
			done++
		}
	}
	if rejected < 300 || done < 300 {
		t.Errorf("%d commands rejected, %d applied", rejected, done)
	}
	if got, want := dump(t, follower), dump(t, leader); got != want {
		t.Errorf("follower has\n%s\nleader\n%s", got, want)
	}
}

// applyAnything applies one command on two members and returns the error in its result.
func applyAnything(t *testing.T, leader, follower *Store, c []byte) error {
	t.Helper()
	before := [3]any{leader.Revision(), leader.Hash(), leader.LogicalBytes()}
	results := applyEntry(t, leader, group.Entry{Commands: [][]byte{c}, Local: true})
	applyEntry(t, follower, group.Entry{Commands: [][]byte{c}})
	after := [3]any{leader.Revision(), leader.Hash(), leader.LogicalBytes()}
	if len(results) != 1 {
		t.Fatalf("%x: %d results", c, len(results))
	}
	if results[0].Err != nil && (before != after || results[0].Response != nil) {
		t.Fatalf("%x: %v, but the state went from %v to %v", c, results[0].Err, before, after)
	}
	if other := [3]any{
		follower.Revision(), follower.Hash(), follower.LogicalBytes(),
	}; other != after {
		t.Fatalf("%x: a follower is at %v, the proposer at %v", c, other, after)
	}
	return results[0].Err
}

// TestSeveralRequestsInOneCommand checks that a command with several request fields, which no
// Kvorum member sends, cannot bypass the validation of the field that is executed.
func TestSeveralRequestsInOneCommand(t *testing.T) {
	leader, follower := mustCreate(t, testOptions(vfs.NewMem())), mustCreate(t,
		testOptions(vfs.NewMem()))
	defer mustClose(t, leader)
	defer mustClose(t, follower)
	good := &pb.RangeRequest{Key: []byte("a")}
	for _, c := range []struct {
		req  *pb.InternalRaftRequest
		want error
	}{
		{&pb.InternalRaftRequest{Range: good, Put: &pb.PutRequest{}}, ErrEmptyKey},
		{&pb.InternalRaftRequest{Range: good, DeleteRange: &pb.DeleteRangeRequest{}}, ErrEmptyKey},
		{
			&pb.InternalRaftRequest{Range: good, Txn: &pb.TxnRequest{Success: []*pb.RequestOp{{}}}},
			ErrInvalidRequest,
		},
		{
			&pb.InternalRaftRequest{
				Put: put("a", "1"), Txn: &pb.TxnRequest{Success: []*pb.RequestOp{{}}},
			}, ErrInvalidRequest,
		},
		{
			&pb.InternalRaftRequest{
				Put: put("a", "1"), DeleteRange: del("a"), Txn: deepTxn(2), Range: good,
			}, nil,
		},
		{&pb.InternalRaftRequest{}, ErrUnknownCommand},
	} {
		if err := applyAnything(t, leader, follower, commands(t, c.req)[0]); !errors.Is(err,
			c.want) {
			t.Errorf("%v: %v, want %v", c.req, err, c.want)
		}
	}
	if got, ok := get(t, leader, "a", 0); !ok || got != "1" {
		t.Errorf("a is %q: the put was not applied", got)
	}
}

func FuzzApply(f *testing.F) {
	for _, c := range commands(f,
		put("a", "b"), del("a"), compact(1), &pb.PutRequest{Key: []byte("a"), IgnoreValue: true},
		deepTxn(3),
		&pb.InternalRaftRequest{
			ClusterMemberAttrSet: &membershippb.ClusterMemberAttrSetRequest{Member_ID: 1},
		}) {
		f.Add(c)
	}
	f.Fuzz(func(t *testing.T, c []byte) {
		leader, follower := mustCreate(t, testOptions(vfs.NewMem())), mustCreate(t,
			testOptions(vfs.NewMem()))
		defer mustClose(t, leader)
		defer mustClose(t, follower)
		for _, s := range []*Store{leader, follower} {
			mustApply(t, s, put("a", "1"), put("b", "2"), del("a"))
		}
		_ = applyAnything(t, leader, follower, c)
	})
}

// TestFailedTxnWritesNothing checks that a failing operation is detected before any other
// operation of the transaction writes.
func TestFailedTxnWritesNothing(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	mustApply(t, s, put("there", "1"), put("there", "2"), compact(3))
	want := dumpKeys(t, s)
	for _, c := range []struct {
		last *pb.RequestOp
		want error
	}{
		{opPut(&pb.PutRequest{Key: []byte("missing"), IgnoreValue: true}), ErrKeyNotFound},
		{opPut(&pb.PutRequest{Key: []byte("missing"), IgnoreLease: true}), ErrKeyNotFound},
		{opPut(&pb.PutRequest{Key: []byte("x"), Lease: 5}), ErrLeaseNotFound},
		{opRange(&pb.RangeRequest{Key: []byte("x"), Revision: 99}), ErrFutureRev},
		{opRange(&pb.RangeRequest{Key: []byte("x"), Revision: 2}), ErrCompacted},
		{opPut(&pb.PutRequest{}), ErrEmptyKey},
		{&pb.RequestOp{}, ErrInvalidRequest},
		{
			opTxn(&pb.TxnRequest{
				Success: []*pb.RequestOp{opRange(&pb.RangeRequest{Key: []byte("x"), Revision: 99})},
			}), ErrFutureRev,
		},
	} {
		txn := &pb.TxnRequest{Success: []*pb.RequestOp{
			opPut(put("new", "1")),
			{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: del("there")}}, c.last,
		}}
		if got := apply(t, s, txn)[0]; !errors.Is(got.Err, c.want) {
			t.Errorf("%v: %v, want %v", c.last, got.Err, c.want)
		}
		if got := dumpKeys(t, s); got != want {
			t.Fatalf("%v left\n%s", c.last, got)
		}
	}
}

// dumpKeys is like dump, without the position.
func dumpKeys(t *testing.T, s *Store) string {
	_, keys, _ := strings.Cut(dump(t, s), "\n")
	return keys
}

func opPut(r *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

func opRange(r *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}

func opTxn(r *pb.TxnRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}
}

// TestRevisionIsStored checks that the revision survives a restart, a snapshot installation and
// a crash, even if all keys have been deleted and compacted, so that it cannot be derived from
// them.
func TestRevisionIsStored(t *testing.T) {
	mem := vfs.NewCrashableMem()
	opts := testOptions(mem)
	s := mustCreate(t, opts)
	mustApply(t, s, put("a", "1"), put("b", "2"), del("a"), del("b"), put("c", "3"), del("c"))
	mustApply(t, s, compact(s.Revision()))
	mustApply(t, s, put("d", "4"), del("d"))
	mustApply(t, s, compact(s.Revision()))
	mustApply(t, s, del("nothing"))
	const want = 9
	if n := pruneAndCount(t, s); n != 1 { // the tombstone of d is at the compaction revision
		t.Fatalf("%d records are left", n)
	}
	mustFlush(t, s)
	check := func(name string, s *Store) {
		t.Helper()
		if s.Revision() != want || s.CompactRevision() != want || s.Keys() != 0 {
			t.Errorf("%s: revision %d, compacted %d, %d keys", name, s.Revision(),
				s.CompactRevision(), s.Keys())
		}
	}
	check("running", s)
	opts.FS = mem.CrashClone(vfs.CrashCloneCfg{})
	crashed := mustOpen(t, opts)
	check("after a crash", crashed)
	other := mustCreate(t, testOptions(vfs.NewMem()))
	transfer(t, crashed, other)
	check("installed", other)
	mustApply(t, other, put("e", "5"))
	if got := other.Revision(); got != want+1 {
		t.Errorf("the next revision is %d", got)
	}
	mustClose(t, other)
	mustClose(t, crashed)
	mustClose(t, s)
	opts.FS = mem
	s = mustOpen(t, opts)
	check("reopened", s)
	mustClose(t, s)
}

// TestTombstoneAtTheCompactedRevisionIsKept checks that this tombstone is kept, because a watch
// that starts at the compaction revision must see it, and that older ones are pruned.
func TestTombstoneAtTheCompactedRevisionIsKept(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	// revisions 2 to 6
	mustApply(t, s, put("a", "1"), put("b", "1"), del("a"), del("b"), put("z", "1"))
	mustApply(t, s, compact(5))
	if n := pruneAndCount(t, s); n != 2 {
		t.Errorf("%d records are left, want the deletion of b and z", n)
	}
	for _, key := range []string{"a", "b"} {
		if _, ok := get(t, s, key, 5); ok {
			t.Errorf("%s exists at 5", key)
		}
	}
	mustApply(t, s, put("b", "2"))
	mustApply(t, s, compact(6))
	if n := pruneAndCount(t, s); n != 2 {
		t.Errorf("%d records are left, want b and z", n)
	}
	if _, ok := get(t, s, "b", 6); ok {
		t.Error("b exists at 6")
	}
	if got, _ := get(t, s, "b", 7); got != "2" {
		t.Errorf("b is %q at 7", got)
	}
	mustClose(t, s)
}

func TestCompactBounds(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	mustApply(t, s, put("a", "1"), put("a", "2"), put("a", "3")) // revisions 2 to 4
	for _, c := range []struct {
		revision int64
		want     error
	}{
		{5, ErrFutureRev}, {3, nil}, {3, ErrCompacted}, {2, ErrCompacted}, {-1, ErrCompacted},
		{4, nil}, {5, ErrFutureRev},
	} {
		if got := apply(t, s, compact(c.revision))[0].Err; !errors.Is(got, c.want) {
			t.Errorf("compact %d: %v, want %v", c.revision, got, c.want)
		}
	}
	if _, err := s.Range(context.Background(), &pb.RangeRequest{
		Key: []byte("a"), Revision: 3,
	}); !errors.Is(err, ErrCompacted) {
		t.Errorf("a read below the compacted revision: %v", err)
	}
	if got, _ := get(t, s, "a", 4); got != "3" {
		t.Errorf("at the compacted revision a is %q", got)
	}
}

// TestOneMemberTable checks that the member table changes atomically with the Raft configuration
// and survives a crash.
func TestOneMemberTable(t *testing.T) {
	mem := vfs.NewCrashableMem()
	opts := testOptions(mem)
	s := mustCreate(t, opts)
	if got := s.Members(); !reflect.DeepEqual(got, testMembers) {
		t.Fatalf("a new cluster has %+v", got)
	}
	steps := []struct {
		name   string
		config group.Configuration
		change any
		want   string
	}{
		{"add a learner", group.Configuration{Voters: ids(1, 2, 3), Learners: ids(9)},
			MemberChange{
				New: []Member{{ID: 9, PeerURLs: []string{"http://nine:0"}, AutoPromote: true}},
			}, "1 2 3 9L"},
		{"give it another address", group.Configuration{Voters: ids(1, 2, 3), Learners: ids(9)},
			MemberChange{
				Set: []Member{{ID: 9, Name: "not this", PeerURLs: []string{"http://nine:1"}}},
			}, "1 2 3 9L"},
		{"promote it", group.Configuration{Voters: ids(1, 2, 3, 9)}, MemberChange{}, "1 2 3 9"},
		{
			"a malformed context", group.Configuration{Voters: ids(1, 2, 3, 9)},
			"{not json", "1 2 3 9",
		},
		{
			"a joint configuration",
			group.Configuration{Voters: ids(1, 3, 9), VotersOutgoing: ids(1, 2, 3, 9)},
			MemberChange{}, "1 2 3 9",
		},
		{"leave it", group.Configuration{Voters: ids(1, 3, 9)}, MemberChange{}, "1 3 9"},
		{
			"demote one", group.Configuration{Voters: ids(1, 9), Learners: ids(3)}, MemberChange{},
			"1 3L 9",
		},
	}
	for _, step := range steps {
		c := &group.ConfigChange{Before: s.Position().Config, Config: step.config}
		switch change := step.change.(type) {
		case MemberChange:
			c.Change.Context = EncodeMemberChange(change)
		case string:
			c.Change.Context = []byte(change)
		}
		applyEntry(t, s, group.Entry{Config: c})
		mustFlush(t, s)
		opts.FS = mem.CrashClone(vfs.CrashCloneCfg{})
		crashed := mustOpen(t, opts)
		for _, r := range []*Store{s, crashed} {
			if table := r.MemberTable(); !reflect.DeepEqual(table, s.MemberTable()) ||
				table.Removed(2) == table.Config.Contains(2) || table.Removed(9) ||
				table.ConfigIndex != r.Position().Index {
				t.Errorf("%s: the table is %+v", step.name, table)
			}
			if got := memberIDs(r.Members()); got != step.want ||
				!reflect.DeepEqual(r.Position().Config, step.config) {
				t.Errorf("%s: members %s, configuration %+v", step.name, got, r.Position().Config)
			}
		}
		mustClose(t, crashed)
	}
	set := func(id uint64, name string) *pb.InternalRaftRequest {
		return &pb.InternalRaftRequest{
			ClusterMemberAttrSet: &membershippb.ClusterMemberAttrSetRequest{
				Member_ID: id,
				MemberAttributes: &membershippb.Attributes{
					Name: name, ClientUrls: []string{"http://" + name},
				},
			},
		}
	}
	results := apply(t, s, set(9, "nine"), set(2, "two"))
	if results[0].Err != nil || !errors.Is(results[1].Err, ErrMemberNotFound) {
		t.Errorf("attributes: %v, of a removed member: %v", results[0].Err, results[1].Err)
	}
	want := Member{
		ID: 9, Name: "nine", PeerURLs: []string{"http://nine:1"},
		ClientURLs: []string{"http://nine"},
	}
	other := mustCreate(t, testOptions(vfs.NewMem()))
	transfer(t, s, other)
	for _, r := range []*Store{s, other} {
		if got := r.Members()[2]; !reflect.DeepEqual(got, want) {
			t.Errorf("member 9 is %+v", got)
		}
		mustClose(t, r)
	}
}

func ids(n ...group.MemberID) []group.MemberID { return n }

func memberIDs(members []Member) string {
	var out []string
	for _, m := range members {
		text := fmt.Sprint(uint64(m.ID))
		if m.IsLearner {
			text += "L"
		}
		out = append(out, text)
	}
	return strings.Join(out, " ")
}

// TestArbitraryBytesRoundTrip checks that binary keys and values survive compaction, snapshot
// transfer and restart.
func TestArbitraryBytesRoundTrip(t *testing.T) {
	var every []byte
	for i := range 256 {
		every = append(every, byte(i))
	}
	want := map[string]string{
		"\x00": "\x00", "\x00\x00": "", "\xff": "\xff\xff", "a\nb": "line\nline\r\n\x00",
		string(every): string(every), "\xff\xff\xff": "\x00\xff",
		"r\x00": "looks like a record", "mposition": "looks like meta",
		"large": strings.Repeat(string(every), 4000),
	}
	opts := testOptions(vfs.NewMem())
	s := mustCreate(t, opts)
	for round := range 2 {
		for key, value := range want {
			mustApply(t, s, put(key, fmt.Sprint("old ", round)), put(key, value))
		}
	}
	check := func(when string, s *Store) {
		t.Helper()
		for key, value := range want {
			if got, ok := get(t, s, key, 0); !ok || got != value {
				t.Errorf("%s: %.20q came back as %.40q, %v", when, key, got, ok)
			}
		}
		if s.Keys() != len(want) {
			t.Errorf("%s: %d keys", when, s.Keys())
		}
	}
	check("written", s)
	mustApply(t, s, compact(s.Revision()))
	if n := pruneAndCount(t, s); n != len(want) {
		t.Errorf("%d records are left", n)
	}
	check("compacted", s)
	mustFlush(t, s)
	if err := pebbledb.Unwrap(s.current.db).Compact(context.Background(), []byte("a"), []byte("zz"),
		false); err != nil {
		t.Fatal(err)
	}
	check("compacted by the engine", s)
	mustClose(t, s)
	s = mustOpen(t, opts)
	check("restarted", s)
	other := mustCreate(t, testOptions(vfs.NewMem()))
	transfer(t, s, other)
	check("transferred", other)
	mustClose(t, s)
	mustClose(t, other)
}

// TestPruningResumesAfterRestart checks that interrupted pruning is completed after a restart and
// does not affect the logical size.
func TestPruningResumesAfterRestart(t *testing.T) {
	opts := testOptions(vfs.NewMem())
	s := mustCreate(t, opts)
	const steady = 3 * pruneStepSize / 20
	for i := range steady {
		reqs := []any{put(fmt.Sprintf("s%02d", i), "v")}
		for range 20 {
			reqs = append(reqs, put(fmt.Sprint(i%7), "v"))
		}
		mustApply(t, s, reqs...)
	}
	mustApply(t, s, compact(s.Revision()))
	pruneSome(t, s)
	size := s.LogicalBytes()
	mustFlush(t, s)
	mustClose(t, s)
	s = mustOpen(t, opts)
	if got := s.LogicalBytes(); got != size {
		t.Errorf("%d bytes, before the restart %d", got, size)
	}
	mustApply(t, s, del("nothing"))
	if got, want := s.LogicalBytes(), int64(7*(1+1+64)+steady*(3+1+64)); got != want {
		t.Errorf("%d bytes, want %d", got, want)
	}
	if n := pruneAndCount(t, s); n != 7+steady {
		t.Errorf("%d records are left", n)
	}
	mustClose(t, s)
}

// TestPruningPausesBetweenSteps checks that pruning pauses after each step, so that writes get the
// lock and the CPU. Without pauses, pruning a million revisions blocks writes for a second.
func TestPruningPausesBetweenSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opts := testOptions(vfs.NewMem())
		opts.Deterministic = false
		s := mustCreate(t, opts)
		defer mustClose(t, s)
		const chunks = 20
		for range chunks * pruneStepSize {
			mustApply(t, s, put("key", "v"))
		}
		began := time.Now()
		mustApply(t, s, compact(s.Revision()))
		for done := false; !done; _, done = s.current.state.Pruned() {
			time.Sleep(minPrunePause) // fake time in the synctest bubble
		}
		if took := time.Since(began); took < (chunks-1)*minPrunePause {
			t.Errorf("%d pruning steps took only %v", chunks, took)
		}
	})
}

func TestAWaiterEndsThePauseOfPruning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opts := testOptions(vfs.NewMem())
		opts.Deterministic = false
		s := mustCreate(t, opts)
		defer mustClose(t, s)
		for range 3 * pruneStepSize {
			mustApply(t, s, put("key", "v"))
		}
		mustApply(t, s, compact(s.Revision()))
		synctest.Wait()
		if !s.Pruning() {
			t.Fatal("pruning has not paused")
		}
		done := make(chan error)
		go func() { done <- s.AwaitPruning(t.Context()) }()
		synctest.Wait()
		if s.Pruning() {
			t.Error("pruning pauses although a caller waits")
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// TestPrunePausesShrink checks that the pauses get shorter as pruning continues, down to the
// minimum, so that compacted revisions cannot pile up.
func TestPrunePausesShrink(t *testing.T) {
	const took = maxPrunePause / prunePauseFactor / 2
	if first, second, last := pauseAfterStep(took, prunePauseHalfLife-1),
		pauseAfterStep(took, prunePauseHalfLife),
		pauseAfterStep(time.Second, 24*time.Hour); first != prunePauseFactor*took ||
		second != first/2 ||
		last != minPrunePause {
		t.Errorf("pauses of %v, %v and %v", first, second, last)
	}
	if rest := pauseAfterStep(time.Second, 0); rest != maxPrunePause {
		t.Errorf("pause of %v after a step that was delayed by the scheduler", rest)
	}
}
