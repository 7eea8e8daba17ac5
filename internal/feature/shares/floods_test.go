package shares

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/testutil/kubetest"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

var floodCount = flag.Int("floods", testrun.Size(24, 1000), "number of generated floods")

// TestGeneratedFloods checks the guarantees of the manual. Each seed draws a cluster, its contents,
// and one to three floods. Replay a seed with -floods=SEED -run 'TestGeneratedFloods/^SEED$'.
func TestGeneratedFloods(t *testing.T) {
	testrun.RequireE2E(t)
	for seed := 1; seed <= *floodCount; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newWorld(t, seed).runFloods() })
		})
	}
}

func TestGeneratedClustersWithoutAFloodAreNotRejected(t *testing.T) {
	for seed := 1; seed <= *floodCount/4; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newWorld(t, seed).runWithoutFlood() })
		})
	}
}

// encoding has the bytes of an object without and with a deletion timestamp. Objects are prefixes
// of these.
type encoding struct {
	name          string
	plain, marked []byte
}

func newEncoding(name, plain, marked string) encoding {
	padding := strings.Repeat("x", 2<<20)
	return encoding{name, []byte(plain + padding), []byte(marked + padding)}
}

var encodings = []encoding{
	newEncoding("JSON", `{"apiVersion":"v1"`, `{"apiVersion":"v1",`+deleting[1:]),
	newEncoding("protobuf", "k8s\x00\x12\x02\x0a\x00", "k8s\x00\x12\x06\x0a\x04\x4a\x02\x08\x01"),
	newEncoding("CBOR", "\xd9\xd9\xf7", "\xd9\xd9\xf7\xa1\x51deletionTimestamp"),
	newEncoding("encrypted", encrypted, encrypted),
	newEncoding("compressed", kubetest.Compress(kib(1)), objectStarts["compressed"]),
}

// layouts holds the prefix of the built-in resources, and that of the further resources.
var layouts = [][2]string{
	{"/registry/", "/registry/"}, {"/tenant.io/a/", "/tenant.io/a/"},
	{"/kubernetes.io/", "/openshift.io/"}, {"/registry/", "/registry/nested/"}, {"/", "/b/"},
}

// world is a cluster of three members that apply the same writes.
type world struct {
	*rand.Rand
	t        *testing.T
	store    *model
	members  [3]*Guard
	serving  int // the member that the API server uses
	encoding encoding
	// quota and memory are the capacities. memory is 0 without a budget.
	quota, memory int64
	hasAutopilot  bool
	layout        [2]string
	resources     []string // key prefixes
	floods        []*flood
	serial        int

	// The API server compacts every five minutes, unless compactedAt is zero.
	compactedAt  time.Time
	nextRevision int64
}

func newWorld(t *testing.T, seed int) *world {
	w := &world{Rand: rand.New(rand.NewPCG(uint64(seed), 0)), t: t}
	w.store = &model{objects: map[string]modelObject{}}
	w.encoding, w.layout = pick(w, encodings), pick(w, layouts)
	w.quota, w.memory = 16<<20<<w.IntN(3), pick(w, []int64{0, 256 << 10, 1 << 20})
	if w.IntN(4) > 0 {
		w.compactedAt = time.Now()
	}
	w.hasAutopilot = w.IntN(2) == 0
	for i := range w.members {
		w.members[i] = New(Config{
			Store: w.store, FS: vfs.NewMem(), Logger: slog.New(slog.DiscardHandler),
			Quota:           func() int64 { return w.quota },
			LeasedKeyMemory: func() int64 { return w.memory },
			Autopilot:       func() bool { return w.hasAutopilot },
			HasRetention:    func() bool { return false },
			MayCompact:      func() bool { return true },
			Propose: func(_ context.Context, req *pb.InternalRaftRequest) error {
				w.store.compact(req.Compaction.Revision)
				return nil
			},
		})
		w.members[i].Open()
	}
	for _, path := range []string{"pods/", "events/", "leases/", "secrets/", "replicasets/"} {
		w.resources = append(w.resources, w.layout[0]+path)
	}
	for _, path := range []string{"images/", reports, "a.io/runs/"} {
		w.resources = append(w.resources, w.layout[1]+path)
	}
	w.mustPut("a marker", w.layout[0]+"configmaps/kube-system/a", 500)
	if w.layout[1] != openShiftPrefix {
		w.mustPut("a marker", w.layout[1]+"leases/kube-system/a", 500)
	}
	w.mustPut("a lease", w.nodeLease(), 500)
	t.Logf("%s under %q, quota %d, memory %d, autopilot %v", w.encoding.name, w.layout, w.quota,
		w.memory, w.hasAutopilot)
	return w
}

func pick[T any](w *world, from []T) T { return from[w.IntN(len(from))] }

func (w *world) pods() string      { return w.layout[0] + "pods/" }
func (w *world) nodeLease() string { return w.layout[0] + lease }

func (w *world) newKey(resource string) string {
	w.serial++
	return fmt.Sprint(resource, "default/", w.serial)
}

// objectSize returns a size between 1/2000 and 1/300 of the quota.
func (w *world) objectSize() int { return int(w.quota) / (300 + w.IntN(1700)) }

func (w *world) sizeOf(key string) int { return len(w.store.objects[key].value) }

func (w *world) apply(key string, value []byte) {
	// As in Kubernetes, events have a lease.
	r := w.store.change(key, value, strings.Contains(key, "/events/"))
	for _, m := range w.members {
		m.Resized(r)
	}
}

// write sends a put through the serving member, and reports whether it was admitted.
func (w *world) write(key string, value []byte) bool {
	req := &pb.PutRequest{Key: []byte(key), Value: value}
	if strings.Contains(key, "/events/") {
		req.Lease = 1
	}
	m, cost := w.members[w.serving], command.Cost(req)
	if !m.TryReserve(cost) {
		err := m.Reserve(w.t.Context(), req, cost)
		if errors.Is(err, store.ErrNoSpace) || errors.Is(err, admission.ErrOutOfMemory) {
			return false
		}
		w.require(err == nil, "%s: %v", key, err)
	}
	w.apply(key, value)
	m.Release(cost)
	w.require(w.store.SizeBytes() < w.quota, "the quota was reached")
	w.require(w.memory == 0 || w.store.leasedBytes < w.memory, "the memory was used up")
	return true
}

func (w *world) put(key string, size int) bool { return w.write(key, w.encoding.plain[:size]) }

func (w *world) mustPut(what, key string, size int) {
	w.require(w.put(key, size), "%s was rejected: %s", what, key)
}

func (w *world) require(holds bool, format string, args ...any) {
	if !holds {
		w.t.Helper()
		w.t.Fatalf("%s\nobjects hold %.1f%% of the quota and history %.1f%%; findings: %v",
			fmt.Sprintf(format, args...), 100*float64(w.store.liveBytes)/float64(w.quota),
			100*float64(w.store.historyBytes)/float64(w.quota), w.members[w.serving].Observe())
	}
}

// pass lets time pass, and runs the periodic tasks.
func (w *world) pass(d time.Duration) {
	time.Sleep(d)
	if !w.compactedAt.IsZero() && time.Since(w.compactedAt) >= 5*time.Minute {
		w.store.compact(w.nextRevision)
		w.compactedAt, w.nextRevision = time.Now(), w.store.revision
	}
	for _, m := range w.members {
		m.scanIfDue(w.t.Context())
		m.refresh(w.t.Context())
	}
}

// restart stops or kills a member, which then applies some of the Raft log again.
func (w *world) restart(i int) {
	if w.IntN(2) == 0 {
		w.members[i].save(true)
	}
	m := New(w.members[i].Config)
	m.Open()
	for _, r := range w.store.log[max(len(w.store.log)-w.IntN(500), 0):] {
		m.Resized(r)
	}
	m.scanIfDue(w.t.Context())
	w.members[i] = m
}

// disturb sometimes restarts a member, or moves the API server to another one.
func (w *world) disturb() {
	switch w.IntN(12) {
	case 0:
		w.restart(w.IntN(len(w.members)))
	case 1:
		w.serving = w.IntN(len(w.members))
	}
}

// fill creates objects until they hold a percentage of the quota, one resource after another.
func (w *world) fill(percent int64) {
	target := w.quota * percent / 100
	if w.IntN(8) == 0 {
		for i := range min(2000, target/1000) {
			w.mustPut("a small kind", fmt.Sprint(w.layout[1], "b.io/kind", i, "/a"), 200)
		}
	}
	for w.store.liveBytes < target {
		resource, size := pick(w, w.resources), w.objectSize()
		end := min(target, w.store.liveBytes+w.Int64N(w.quota*3/4))
		for w.store.liveBytes < end {
			w.mustPut("an object below 90%", w.newKey(resource), size)
		}
		w.pass(time.Minute)
	}
}

func (w *world) runWithoutFlood() {
	for percent := 10 + w.Int64N(10); percent < 89; percent += 10 {
		w.fill(percent)
		w.checkOthers()
		w.disturb()
	}
	w.fill(89)
	// History takes the database beyond 90%, and busy objects are updated all the time.
	for range 50 {
		for range 20 {
			w.mustPut("a leader's lease", w.layout[0]+"leases/kube-system/leader", 600)
			time.Sleep(2 * time.Second)
		}
		w.checkOthers()
		w.disturb()
		w.pass(0)
	}
}

type shape int

const (
	createsLarge shape = iota
	createsSmall
	rewritesFew
	rewritesMany
	enlarges
	enlargesSlightly // by as much as a deletion timestamp
	createsAndDeletes
	shapes
)

var shapeNames = [shapes]string{
	"creates large objects", "creates small objects", "rewrites a few objects",
	"rewrites many objects", "enlarges objects", "enlarges objects slightly",
	"creates and deletes objects",
}

// flood is a faulty controller.
type flood struct {
	resource string
	shape    shape
	size     int
	keys     []string
	writes   int
	// rejected is the number of consecutive rejections.
	rejected int
}

func (f *flood) creates() bool  { return f.shape == createsLarge || f.shape == createsSmall }
func (f *flood) enlarges() bool { return f.shape == enlarges || f.shape == enlargesSlightly }

// newFlood also creates the objects that the flood will update.
func (w *world) newFlood(resource string) *flood {
	f := &flood{resource: resource, shape: shape(w.IntN(int(shapes))), size: w.objectSize()}
	objects := 0
	switch {
	case w.memory > 0 && strings.HasSuffix(resource, "/events/") && w.IntN(3) > 0:
		f.shape, f.size = createsSmall, 300 // this fills the memory
	case f.shape == createsSmall:
		f.size = int(w.quota) / 8000
	case f.shape == rewritesFew:
		objects = 1 + w.IntN(3)
	case f.shape == rewritesMany, f.enlarges():
		objects, f.size = 100, int(w.quota)/5000
	}
	for range objects {
		f.keys = append(f.keys, w.newKey(resource))
		w.mustPut("an object below 90%", f.keys[len(f.keys)-1], f.size)
	}
	w.t.Logf("a flood of %s %s", resource, shapeNames[f.shape])
	return f
}

// step sends the next write of a flood.
func (w *world) step(f *flood) {
	key, size := "", f.size
	if f.creates() || f.shape == createsAndDeletes {
		key = w.newKey(f.resource)
	} else {
		key = f.keys[f.writes%len(f.keys)]
	}
	switch {
	case f.shape == enlarges, f.shape == enlargesSlightly && w.store.liveBytes < w.quota*88/100:
		size = w.sizeOf(key) + int(w.quota)/2000 // large steps come first, only to save time
	case f.shape == enlargesSlightly:
		size = w.sizeOf(key) + 300
	}
	f.writes++
	if !w.put(key, size) {
		f.rejected++
		return
	}
	f.rejected = 0
	if f.creates() {
		f.keys = append(f.keys, key)
	} else if f.shape == createsAndDeletes {
		w.apply(key, nil)
	}
}

// round lets the floods write for a while.
func (w *world) round() {
	for _, f := range w.floods {
		beyondLimit := 0
		for range 150 {
			w.step(f)
			if f.rejected == 0 && w.store.SizeBytes() > percent(w.quota, floodLimit) {
				beyondLimit++
			}
			if f.rejected > 0 && f.writes%10 == 0 {
				break
			}
		}
		if f.shape == rewritesFew && !w.hasAutopilot {
			// The objects must first reach their counts, and the resource its history.
			most := len(f.keys)*floodUpdateBytes/f.size + int(w.quota)/100/f.size
			w.require(beyondLimit <= most+len(f.keys)*floodUpdates,
				"%d rapid updates of %s were admitted", beyondLimit, f.resource)
		}
	}
	w.pass(time.Duration(w.IntN(20)) * time.Second)
}

// isSpreading reports whether a flood that keeps what it takes has not been stopped yet.
func (w *world) isSpreading() bool {
	return slices.ContainsFunc(w.floods, func(f *flood) bool {
		return (f.creates() || f.enlarges()) && f.rejected == 0
	})
}

func (w *world) runFloods() {
	for _, i := range w.Perm(len(w.resources))[:1+w.IntN(3)] {
		w.floods = append(w.floods, w.newFlood(w.resources[i]))
	}
	w.fill(10 + w.Int64N(79))
	for range 2 { // the existing contents are now old
		w.pass(period)
	}
	for rounds := 0; w.isSpreading() || rounds < 20; rounds++ {
		w.require(rounds < 1000, "a flood was not stopped")
		w.round()
		w.checkOthers()
		w.checkFinding(w.members[w.IntN(len(w.members))])
		w.disturb()
	}
	w.checkRestartForgetsNothing()
	w.checkDeletions()
}

func (w *world) floodOf(resource string) *flood {
	for _, f := range w.floods {
		if f.resource == resource {
			return f
		}
	}
	return nil
}

// checkOthers checks the writes that must continue during any flood.
func (w *world) checkOthers() {
	w.mustPut("a lease renewal", w.nodeLease(), 500+w.IntN(2)*w.jitter())
	if resource := pick(w, w.resources); w.floodOf(resource) == nil {
		key := w.newKey(resource)
		w.mustPut("a new object of another resource", key, 2000)
		w.require(w.delete(key), "%s cannot be deleted", key)
	}
	if f := w.floodOf(w.pods()); f != nil && f.enlarges() {
		return // such a flood looks like the start of a pod
	}
	pod := w.newKey(w.pods())
	w.apply(pod, w.encoding.plain[:3000]) // it was created just before the flood was stopped
	for _, size := range []int{3200, 4500, 5200, 5200, 5190} {
		w.mustPut("the status of an existing pod", pod, size)
	}
	w.require(w.delete(pod), "%s cannot be deleted", pod)
}

// jitter returns the bytes by which a renewal may enlarge a lease.
func (w *world) jitter() int {
	if f := w.floodOf(w.layout[0] + "leases/"); f != nil && w.imitatesDeletion(f) {
		return 0
	}
	return jitterBytes
}

// imitatesDeletion reports whether the updates of a flood cannot be told from a deletion's steps.
func (w *world) imitatesDeletion(f *flood) bool {
	return f.shape == enlargesSlightly && w.encoding.name == "encrypted"
}

// delete adds a deletion timestamp, updates the status, removes a finalizer and deletes the key.
func (w *world) delete(key string) bool {
	size := w.sizeOf(key)
	for _, growth := range []int{60, 100, 70} {
		if !w.write(key, w.encoding.marked[:size+growth]) {
			return false
		}
	}
	w.apply(key, nil)
	return true
}

// checkFinding checks that a member blames no resource but a flood, and reports a rejection.
func (w *world) checkFinding(m *Guard) {
	for _, o := range m.Observe() {
		isFlood := slices.ContainsFunc(w.floods, func(f *flood) bool {
			r, _ := m.prefixes.Load().resourceOf(f.resource)
			name := fmt.Sprintf("%q ", r.Name())
			if strings.Contains(o.Detail, " under ") {
				name += fmt.Sprintf("under %q", r.EtcdPrefix())
			}
			return strings.HasPrefix(o.Detail, name)
		})
		w.require(isFlood, "a finding blames no flood: %v", o)
	}
}

// checkRestartForgetsNothing restarts all members. Each must reject the floods again, before they
// have taken more than a rounding error.
func (w *world) checkRestartForgetsNothing() {
	for i := range w.members {
		w.restart(i)
		w.serving = i
		for _, f := range w.floods {
			if !f.creates() {
				continue
			}
			before := w.store.liveBytes
			for f.rejected = 0; f.rejected == 0; {
				w.step(f)
			}
			taken := w.store.liveBytes - before
			w.require(taken < w.quota/200+int64(f.size), "%s took %d bytes after a restart",
				f.resource, taken)
			found := w.members[i].Observe()
			w.require(len(found) == 1 && found[0].Code == health.ResourceRejected, "no finding")
			w.checkFinding(w.members[i])
		}
	}
}

// checkDeletions deletes all objects of the floods. The first is deleted while the floods continue.
func (w *world) checkDeletions() {
	w.round()
	for _, f := range w.floods {
		if len(f.keys) > 0 && !w.imitatesDeletion(f) {
			w.require(w.delete(f.keys[0]), "%s cannot be deleted during the flood", f.keys[0])
			f.keys = f.keys[1:]
		}
	}
	if slices.ContainsFunc(w.floods, w.imitatesDeletion) {
		w.pass(period)
	}
	for _, f := range w.floods {
		for _, key := range f.keys {
			w.require(w.delete(key), "%s cannot be deleted after the flood", key)
		}
	}
	for _, f := range w.floods {
		w.mustPut("a new object after the cleanup", w.newKey(f.resource), 2000)
	}
}
