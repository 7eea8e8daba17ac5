package mvcc

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// workloadRounds is the minimum number of calls of spillWorkload.write in one run.
const workloadRounds = 300

// spillWorkload has the steps of a writer, a reader, Spill and Prune on a State whose index moves
// to disk. Either a seed or the scheduler decides their order.
type spillWorkload struct {
	t    *testing.T
	opts Options
	s    *State
	// want receives the same writes as s, but has its whole index in memory.
	want   *State
	rounds int64 // the calls of write so far
}

func newSpillWorkload(t *testing.T) *spillWorkload {
	opts := Options{
		IndexBytes: 8000, Verify: true,
		OnRebuild: func(cause error) { t.Errorf("the index was rebuilt: %v", cause) },
	}
	return &spillWorkload{
		t: t, opts: opts,
		s:    openState(t, openDB(t), opts),
		want: openState(t, openDB(t), Options{}),
	}
}

// write adds three revisions. Every 40th call also compacts, at or before the latest revision.
func (w *spillWorkload) write() {
	w.rounds++
	for _, s := range []*State{w.want, w.s} {
		churn(w.t, s, 3)
		if w.rounds%40 == 0 {
			compactTo(w.t, s, s.Revision()-(w.rounds-1)%3*30)
		}
	}
}

func (w *spillWorkload) spill() error {
	_, err := w.s.Spill()
	return err
}

func (w *spillWorkload) prune() error {
	_, err := w.s.Prune(10)
	return err
}

// read checks a recent revision, in which only the key "hot" exists. It may call pause while it has
// the index pinned.
func (w *spillWorkload) read(r *rand.Rand, pause func()) error {
	at := max(w.s.Revision()-r.Int64N(100), 2)
	req := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: at}
	var values []string
	var err error
	switch r.IntN(3) {
	case 0:
		values, err = w.scanValues(req, pause)
	case 1:
		values, err = w.rangeValues(req)
	default:
		// Unlike a range, a read of one key has no snapshot that protects it from a merge.
		req = &pb.RangeRequest{Key: []byte("hot"), Revision: at}
		values, err = w.rangeValues(req)
	}
	switch {
	case errors.Is(err, ErrCompacted) && at < w.s.CompactRevision():
		return nil
	case err != nil:
		return fmt.Errorf("failed to read %v: %w", req, err)
	case !slices.Equal(values, []string{fmt.Sprint(at)}):
		return fmt.Errorf("reading %v returned the values %q", req, values)
	}
	return nil
}

func (w *spillWorkload) rangeValues(req *pb.RangeRequest) (values []string, err error) {
	result, err := w.s.Range(w.t.Context(), req)
	if err != nil {
		return nil, err
	}
	for _, kv := range result.KVs {
		values = append(values, string(kv.Value))
	}
	return values, nil
}

func (w *spillWorkload) scanValues(req *pb.RangeRequest, pause func()) ([]string, error) {
	scan, err := w.s.Scan(w.t.Context(), req)
	if err != nil {
		return nil, err
	}
	defer scan.Close()
	pause()
	var values []string
	err = scan.Each(w.t.Context(), func(kv *mvccpb.KeyValue) error {
		values = append(values, string(kv.Value))
		return nil
	})
	return values, err
}

// restart replaces s, and compares both the old and the new State with want. No other step may be
// in progress.
func (w *spillWorkload) restart() {
	w.t.Helper()
	// The old State comes first, because Open deletes the runs of an index that fits in memory.
	w.compare("before the restart")
	w.s = openState(w.t, w.s.db, w.opts)
	w.compare("after the restart")
}

func (w *spillWorkload) compare(when string) {
	w.t.Helper()
	for _, at := range []int64{w.s.CompactRevision(), w.s.Revision()} {
		diff := firstDifference(observe(w.t, w.s, at, 1), observe(w.t, w.want, at, 1))
		if diff != "" {
			w.t.Fatalf("round %d, %s, revision %d, %s", w.rounds, when, at, diff)
		}
	}
}

// interleaving takes the steps of a workload on one goroutine, in an order that a seed decides.
type interleaving struct {
	*spillWorkload
	r *rand.Rand
	// These count the rare cases that the seed has reached.
	readsOvertaken, returnsToMemory int
}

// run repeats randomly chosen steps until the workload has ended.
func (in *interleaving) run() {
	in.write() // creates the first revision that read requests
	for in.rounds < workloadRounds {
		// The index is small enough to return to memory only until the next few writes.
		hasNoHistory := in.s.CompactRevision() == in.s.Revision()
		switch n := in.r.IntN(20); {
		case n == 0 || (hasNoHistory && n < 5):
			in.randomRestart()
		case n < 10:
			in.interruptedRead()
		default:
			in.burst()
		}
	}
	in.restart()
}

// randomRestart restarts either a busy State or an idle one.
func (in *interleaving) randomRestart() {
	if in.r.IntN(2) == 0 {
		pruneAll(in.t, in.s)
		spillAll(in.t, in.s)
	}
	wasOnDisk := in.s.view.Disk.Horizon > 0
	in.restart()
	if wasOnDisk && !in.s.UsesDiskIndex() {
		in.returnsToMemory++
	}
}

// burst repeats one kind of step, as a goroutine does while the others wait for a CPU.
func (in *interleaving) burst() {
	kind := in.r.IntN(3)
	if kind == 0 {
		for range 1 + in.r.IntN(10) {
			in.write()
			if in.s.CompactRevision() == in.s.Revision() {
				return // lets the other steps see an index without history
			}
		}
		return
	}
	step := in.spill
	if kind == 1 {
		step = in.prune
	}
	for range 1 + in.r.IntN(1<<in.r.IntN(9)) {
		must(in.t, step())
	}
}

// interruptedRead lets other steps run while a read has the index pinned.
func (in *interleaving) interruptedRead() {
	before := listedRuns(in.s)
	pause := func() {
		for range in.r.IntN(8) {
			in.burst()
		}
	}
	must(in.t, in.read(in.r, pause))
	if len(before) > 0 && !slices.Contains(listedRuns(in.s), before[len(before)-1]) {
		in.readsOvertaken++
	}
}

// TestSpillInterleaved is the deterministic form of TestSpillConcurrently, with more restarts.
// Replay a failure with -run TestSpillInterleaved/seed=N$.
func TestSpillInterleaved(t *testing.T) {
	seeds := testrun.Size[uint64](8, 300)
	var ran uint64
	var readsOvertaken, returnsToMemory int
	for seed := range seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			in := interleaving{
				spillWorkload: newSpillWorkload(t), r: rand.New(rand.NewPCG(seed, 4)),
			}
			in.run()
			ran++
			readsOvertaken += in.readsOvertaken
			returnsToMemory += in.returnsToMemory
		})
	}
	// A single seed that is being replayed need not reach every case.
	if ran == seeds && min(readsOvertaken, returnsToMemory) < 2 {
		t.Errorf("only %d reads were overtaken by a merge, and %d restarts deleted the disk index",
			readsOvertaken, returnsToMemory)
	}
}

// TestSpillConcurrently runs each kind of step on its own goroutine, for the race detector and for
// the interleavings within a step. Its checks hold for every schedule.
func TestSpillConcurrently(t *testing.T) {
	w := newSpillWorkload(t)
	w.write() // creates the first revision that read requests
	r := rand.New(rand.NewPCG(0, 4))
	read := func() error { return w.read(r, runtime.Gosched) }

	var done atomic.Bool
	var running sync.WaitGroup
	stop := func() {
		done.Store(true)
		running.Wait()
	}
	defer stop() // after a failed write, the goroutines must end before the database is closed
	for _, step := range []func() error{w.spill, w.prune, read} {
		running.Go(func() {
			for ; !done.Load(); runtime.Gosched() {
				if err := step(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for w.rounds < workloadRounds {
		w.write()
	}
	stop()
	w.restart()
}
