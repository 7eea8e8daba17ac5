package kubeload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/ops/subtree"
)

// Limits of a workload.
const (
	// MaxNodes limits the number of nodes.
	MaxNodes = 1_000_000
	// MaxPods limits the number of pods on all nodes together.
	MaxPods = 10_000_000
	// SmallestPod and LargestPod bound Config.PodBytes. fillObjects pods must fit in one request.
	SmallestPod, LargestPod = stampBytes, 40 << 10
)

// APIServers is the number of simulated API servers.
const APIServers = 3

// Connections is the number of connections that a Cluster needs. Like kube-apiserver, each API
// server has one per resource.
const Connections = APIServers * int(resources)

// resource is a type of Kubernetes object.
type resource int

const (
	leases resource = iota
	nodes
	pods
	events // last, because it is the only resource without a watch cache
	resources
)

var directories = [resources]string{
	"registry/leases/kube-node-lease/", "registry/minions/", "registry/pods/", "registry/events/",
}

// Config describes a workload.
type Config struct {
	// Prefix is the prefix of all keys. It ends with a slash.
	Prefix      string
	PodsPerNode int
	// PodBytes is the size of every pod. Zero selects the sizes of the function PodBytes.
	PodBytes int
	// Lists has the methods that lists use in turn. It must not be empty.
	Lists []string
	// CompactEvery is the interval between compactions, which discard the history of all keys in
	// the store, including those outside Prefix. Zero disables them.
	CompactEvery time.Duration
	// Timeout limits each request that is not part of the load, and the wait for late watch events.
	Timeout time.Duration
	Seed    uint64
}

// revisionBytes is the approximate size of a revision without its value.
const revisionBytes = 160

// SizeBytes estimates the size of the objects of the given number of nodes.
func (c Config) SizeBytes(nodes int) int64 {
	podBytes := int64(cmp.Or(c.PodBytes, (MinPodBytes+MaxPodBytes)/2)) + revisionBytes
	return int64(nodes) * (leaseBytes + nodeBytes + 2*revisionBytes + int64(c.PodsPerNode)*podBytes)
}

// Cluster is a simulated Kubernetes cluster.
type Cluster struct {
	Config
	// Admit is called, from many goroutines, before a request that adds sizeBytes to the store. If
	// it returns false, the request is not sent and the load ends.
	Admit func(sizeBytes int64) bool

	servers [APIServers]*apiServer
	members []*grpc.ClientConn
	base    time.Time // origin of the stamps in values
	objects [events][]*object
	// requests counts all requests, and turns the writes of each resource.
	requests atomic.Int64
	turns    [resources]atomic.Int64
	// acknowledged counts the successful writes of each resource since Start.
	acknowledged [resources]atomic.Int64
	observers    *observers
}

// object is the state of a node, a node lease or a pod.
type object struct {
	mu       sync.Mutex // held during a write; guards the fields below
	revision int64      // modification revision, or 0 if the key does not exist
	// generation counts the replacements of a pod, and updates the writes since it was created.
	generation, updates int32
}

// New returns a cluster without nodes. Connection i of the required Connections belongs to API
// server i % APIServers. The watches use members, which has one connection per endpoint.
func New(cfg Config, conns []*client.Client, members []*grpc.ClientConn) *Cluster {
	c := &Cluster{
		Config: cfg, members: members, base: time.Now(), Admit: func(int64) bool { return true },
	}
	for i := range c.servers {
		c.servers[i] = &apiServer{}
		for r := range resources {
			c.servers[i].conns[r] = conns[int(r)*APIServers+i]
		}
	}
	return c
}

// Objects returns the number of nodes, node leases and pods.
func (c *Cluster) Objects() int {
	return len(c.objects[leases]) + len(c.objects[nodes]) + len(c.objects[pods])
}

func (c *Cluster) appendDirectory(to []byte, r resource) []byte {
	return append(append(to, c.Prefix...), directories[r]...)
}

func (c *Cluster) appendKey(to []byte, r resource, n int, generation int32) []byte {
	if to = c.appendDirectory(to, r); r == pods {
		return AppendPodName(to, n, int(generation))
	}
	return appendNodeName(to, n)
}

// prefixEnd returns the end of the range of a prefix that ends with a slash.
func prefixEnd(prefix []byte) []byte {
	return append(append([]byte(nil), prefix[:len(prefix)-1]...), '/'+1)
}

func (c Config) sizeOf(r resource, n int) int {
	return [resources]int{leaseBytes, nodeBytes, cmp.Or(c.PodBytes, PodBytes(n)), eventBytes}[r]
}

// Grow writes the initial objects with fillWorkers concurrent transactions of fillObjects each,
// which is within etcd's default limits on a request.
const fillWorkers, fillObjects = 6, 32

// Grow adds nodes, with their leases and pods, until there are total. It calls progress, from
// several goroutines, with the number of objects written and to be written. The error matches
// hammer.ErrStop if Admit returned false.
func (c *Cluster) Grow(ctx context.Context, total int, progress func(done, all int)) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	all := total*(2+c.PodsPerNode) - c.Objects()
	var done atomic.Int64
	for r, want := range [events]int{total, total, total * c.PodsPerNode} {
		var next atomic.Int64
		next.Store(int64(len(c.objects[r])))
		for n := len(c.objects[r]); n < want; n++ {
			c.objects[r] = append(c.objects[r], &object{updates: int32(n % (podUpdates + 1))})
		}
		var workers sync.WaitGroup
		for w := range fillWorkers {
			workers.Go(func() {
				var buf []byte
				for ctx.Err() == nil {
					from := int(next.Add(fillObjects)) - fillObjects
					to := min(from+fillObjects, want)
					if from >= to {
						return
					}
					if err := c.fill(ctx, c.servers[w%APIServers], resource(r), from, to,
						&buf); err != nil {
						fail(err)
					}
					progress(int(done.Add(int64(to-from))), all)
				}
			})
		}
		workers.Wait()
	}
	if err := context.Cause(ctx); err != nil {
		return fmt.Errorf("failed to write the initial objects: %w", err)
	}
	return nil
}

// fill writes the objects [from, to) in one transaction. buf is scratch space.
func (c *Cluster) fill(
	ctx context.Context, s *apiServer, r resource, from, to int, buf *[]byte,
) error {
	rng := rand.New(rand.NewPCG(c.Seed+uint64(r), uint64(from)))
	txn, b := &pb.TxnRequest{}, (*buf)[:0]
	for n := from; n < to; n++ {
		start := len(b)
		b = AppendValue(b, rng, c.sizeOf(r, n), int64(time.Since(c.base)))
		txn.Success = append(txn.Success, putOp(c.appendKey(nil, r, n, 0), b[start:], 0))
	}
	if *buf = b; !c.Admit(int64(len(b) + (to-from)*revisionBytes)) {
		return hammer.ErrStop
	}
	// An interrupt must not abandon the request, which could then be applied after Clean.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), max(c.Timeout, fillTimeout))
	defer cancel()
	resp, err := s.conns[r].Txn(ctx, txn)
	if err != nil {
		return err
	}
	for _, o := range c.objects[r][from:to] {
		o.revision = resp.Header.GetRevision()
	}
	return nil
}

// fillTimeout is the minimum timeout of a transaction of Grow, which saturates the store.
const fillTimeout = 30 * time.Second

// cleanKeys is the number of keys deleted per request.
const cleanKeys = 10_000

// Clean revokes the event leases and deletes all keys under the prefix.
func (c *Cluster) Clean(ctx context.Context) error {
	conn := c.servers[0].conns[events]
	for _, s := range c.servers {
		for _, id := range s.granted {
			_, err := conn.LeaseRevoke(ctx, id)
			if err != nil && !isEtcdError(err, rpctypes.ErrGRPCLeaseNotFound) {
				return fmt.Errorf("failed to revoke the event lease %x: %w", id, err)
			}
		}
	}
	from := []byte(c.Prefix)
	for more := true; more; {
		end := prefixEnd(from)
		page, err := conn.Range(ctx, &pb.RangeRequest{
			Key: from, RangeEnd: end, Limit: cleanKeys, KeysOnly: true,
		})
		if more = page.GetMore(); more {
			end = page.Kvs[len(page.Kvs)-1].Key
		}
		if err == nil {
			_, err = subtree.DeleteRange(ctx, conn, from, end)
		}
		if err != nil {
			return fmt.Errorf("failed to delete the run's keys with prefix %s: %w", c.Prefix, err)
		}
	}
	return nil
}

func isEtcdError(err, want error) bool {
	return errors.Is(rpctypes.Error(err), rpctypes.Error(want))
}
