package kubeload

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/hammer"
)

// Request kinds in the results.
const (
	kindLease      = "node-lease"
	kindStatus     = "node-status"
	kindPodCreate  = "pod-create"
	kindPodUpdate  = "pod-update"
	kindPodDelete  = "pod-delete"
	kindEvent      = "event"
	kindGet        = "pod-get"
	kindList       = "pod-list"
	kindListStream = "pod-stream"
	kindListKeys   = "pod-keys"
)

func isWrite(kind string) bool {
	return kind != kindGet && kind != kindList && kind != kindListStream && kind != kindListKeys
}

// schedule is the traffic of one node in one period: 30 lease renewals (l), a status update (n),
// the six writes in the life of a pod (p), four events (e) and a read of a pod (g).
const (
	schedule = "lllplel" + "lllplnl" + "lllplel" + "lllplgl" + "lllplel" + "lllplel"
	period   = 5 * time.Minute
)

const (
	// podUpdates is the number of updates between a pod's creation and its deletion.
	podUpdates = 4
	// podsInFlight is the number of pods whose writes are interleaved.
	podsInFlight = 256
	// listEvery is the number of requests per list of a namespace.
	listEvery = 100*len(schedule) + 1
)

// Rate returns the requests per second that the given number of nodes cause.
func Rate(nodes int) float64 {
	return float64(nodes) * float64(len(schedule)) / period.Seconds() *
		float64(listEvery) / float64(listEvery-1)
}

// errConflict is returned if a write's comparison fails twice.
var errConflict = errors.New("the object was modified by another client")

// worker is one request handler of an API server.
type worker struct {
	*Cluster
	server     *apiServer
	rng        *rand.Rand
	key, value []byte // reused, because a call has encoded its request when it returns
}

// Client returns client n of the load. The clients share the schedule, so each request is the next
// one that is due in the cluster.
func (c *Cluster) Client(n int) hammer.Client {
	seed := uint64(c.requests.Load())<<20 + uint64(n)
	return &worker{
		Cluster: c, server: c.servers[n%APIServers], rng: rand.New(rand.NewPCG(c.Seed, seed)),
	}
}

// Do implements hammer.Client.
func (w *worker) Do(ctx context.Context) (kind string, err error) {
	n := int(w.requests.Add(1) - 1)
	lists := n / listEvery
	if n%listEvery == 0 {
		return w.list(ctx, lists)
	}
	switch schedule[(n-lists-1)%len(schedule)] {
	case 'l':
		kind, err = kindLease, w.update(ctx, leases)
	case 'n':
		kind, err = kindStatus, w.update(ctx, nodes)
	case 'p':
		kind, err = w.advancePod(ctx)
	case 'e':
		kind, err = kindEvent, w.createEvent(ctx)
	default:
		kind, err = kindGet, w.getPod(ctx)
	}
	if errors.Is(err, client.ErrUnknown) {
		err = unknownError{err}
	}
	return kind, err
}

// unknownError wraps a client.ErrUnknown so that it also matches hammer.ErrUnknown.
type unknownError struct{ error }

// Is makes errors.Is(err, hammer.ErrUnknown) hold.
func (unknownError) Is(target error) bool { return target == hammer.ErrUnknown }

func (w *worker) nextTurn(r resource) int { return int(w.turns[r].Add(1) - 1) }

// update rewrites the next node or node lease.
func (w *worker) update(ctx context.Context, r resource) error {
	n := w.nextTurn(r) % len(w.objects[r])
	o := w.objects[r][n]
	o.mu.Lock()
	defer o.mu.Unlock()
	w.key = w.appendKey(w.key[:0], r, n, 0)
	return w.put(ctx, r, o, w.sizeOf(r, n), 0)
}

// advancePod performs the next write in the life of a pod.
func (w *worker) advancePod(ctx context.Context) (kind string, err error) {
	turn := w.nextTurn(pods)
	group := turn / (podsInFlight * (podUpdates + 2))
	n := (group*podsInFlight + turn%podsInFlight) % len(w.objects[pods])
	o := w.objects[pods][n]
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.revision == 0 {
		o.generation++
	}
	w.key = w.appendKey(w.key[:0], pods, n, o.generation)
	switch {
	case o.revision == 0:
		o.updates = 0
		return kindPodCreate, w.put(ctx, pods, o, w.sizeOf(pods, n), 0)
	case o.updates < podUpdates:
		o.updates++
		return kindPodUpdate, w.put(ctx, pods, o, w.sizeOf(pods, n), 0)
	}
	if err = w.write(ctx, pods, o, deleteOp(w.key), 0); err == nil {
		o.revision = 0
	}
	return kindPodDelete, err
}

func (w *worker) createEvent(ctx context.Context) error {
	lease, err := w.server.eventLease(ctx)
	if err != nil {
		return err
	}
	turn := w.nextTurn(events)
	w.key = AppendPodName(w.appendDirectory(w.key[:0], events), turn/4%len(w.objects[pods]), 0)
	w.key = strconv.AppendUint(append(w.key, '.'), scatter(turn), 16)
	return w.put(ctx, events, &object{}, eventBytes, lease)
}

func (w *worker) getPod(ctx context.Context) error {
	n := w.rng.IntN(len(w.objects[pods]))
	o := w.objects[pods][n]
	o.mu.Lock()
	w.key = w.appendKey(w.key[:0], pods, n, o.generation)
	o.mu.Unlock()
	_, err := w.server.conns[pods].Range(ctx, &pb.RangeRequest{Key: w.key, Limit: 1})
	return err
}

// put writes a new value to w.key. The value's stamp is the time, from which watches compute lag.
func (w *worker) put(ctx context.Context, r resource, o *object, size int, lease int64) error {
	w.value = AppendValue(w.value[:0], w.rng, size, int64(time.Since(w.base)))
	return w.write(ctx, r, o, putOp(w.key, w.value, lease), size)
}

// write executes op if w.key is unchanged. The comparison fails if an earlier write with an unknown
// outcome was applied. Like kube-apiserver, write then retries with the revision that it read.
func (w *worker) write(
	ctx context.Context, r resource, o *object, op *pb.RequestOp, size int,
) error {
	if !w.Admit(int64(size + revisionBytes)) {
		return hammer.ErrStop
	}
	for range 2 {
		resp, err := w.server.conns[r].Txn(ctx, optimistic(w.key, o.revision, op))
		if err != nil {
			return err
		}
		if resp.Succeeded {
			o.revision = resp.Header.GetRevision()
			w.acknowledged[r].Add(1)
			return nil
		}
		if o.revision = current(resp).GetModRevision(); o.revision == 0 && size == 0 {
			return nil // the key is already deleted
		}
	}
	return errConflict
}
