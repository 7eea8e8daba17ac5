package workload

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/hammer/checker"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// Store represents the store under test and the keys of one run.
type Store struct {
	Config
	// Admit, if set, is called before a request that may add sizeBytes to the store. If it
	// returns false, the request is not sent and the load ends. Many goroutines call it.
	Admit func(sizeBytes int64) bool

	conns   []*client.Client
	loaders int // number of load clients
	filler  []byte
	base    time.Time
	// next is the next key of a Sequential run.
	next atomic.Uint64
	// clients hold the recorded operations. The last client is used by Fill and Finish.
	clients []*Client
	own     *Client
	// revision is the store's revision after Fill.
	revision int64
	lastErr  atomic.Pointer[error]

	mu       sync.Mutex // guards clusters and holds
	clusters map[uint64]uint64
	holds    []checker.Hold
	observers
}

// New returns a Store with the given number of clients, which are assigned to the connections in
// round-robin order.
func New(cfg Config, conns []*client.Client, clients int) *Store {
	s := &Store{
		Config: cfg, conns: conns, loaders: clients,
		filler: newFiller(max(cfg.ValueMax, minVerifiedBytes)),
		base:   time.Now(), clusters: map[uint64]uint64{},
	}
	s.lateMax = checker.LateMax
	for n := range clients + 1 {
		s.clients = append(s.clients, newClient(s, n))
	}
	s.own = s.clients[clients]
	return s
}

// Client returns client n.
func (s *Store) Client(n int) *Client { return s.clients[n] }

func (s *Store) now() time.Duration { return time.Since(s.base) }

// At converts t to the history's time scale.
func (s *Store) At(t time.Time) time.Duration { return t.Sub(s.base) }

// growth estimates the bytes that a request of a kind adds to the store.
func (s *Store) growth(kind string) int64 {
	tombstone := int64(len(s.Prefix) + keyDigits + revisionBytes)
	put := tombstone + int64(s.ValueMin+s.ValueMax)/2
	switch kind {
	case Put, Watch:
		return put
	case Txn:
		return 2 * put
	case Lock: // the lock key is written and deleted
		return put + 2*tombstone
	case Delete:
		return tombstone
	}
	return 0
}

func (s *Store) admit(sizeBytes int64) bool {
	return sizeBytes == 0 || s.Admit == nil || s.Admit(sizeBytes)
}

// Fill writes all keys if the mix reads them or Verify is set. It calls progress with the number of
// keys written.
func (s *Store) Fill(ctx context.Context, progress func(done int)) error {
	if !s.reads() && !s.Verify {
		return nil
	}
	// Stay within etcd's limits on operations per transaction and on request size.
	size := min(100, max(1, 1<<20/(s.ValueMax+100)))
	for from := 0; from < s.Keys; from += size {
		if ctx.Err() != nil {
			return errors.New("interrupted while writing the initial keys")
		}
		if !s.admit(int64(min(size, s.Keys-from)) * s.growth(Put)) {
			return fmt.Errorf("failed to write the initial keys: %w", hammer.ErrStop)
		}
		if err := s.fill(ctx, uint32(from), uint32(min(from+size, s.Keys))); err != nil {
			return fmt.Errorf("failed to write the initial keys: %w", err)
		}
		progress(min(from+size, s.Keys))
	}
	return nil
}

// LastError returns the error of the last request of the load that failed, or nil.
func (s *Store) LastError() error {
	if err := s.lastErr.Load(); err != nil {
		return *err
	}
	return nil
}

// fillTimeout is how long one batch of Fill is retried, for example during a leader election.
const fillTimeout = 30 * time.Second

// fill writes one batch of keys and retries transient errors.
func (s *Store) fill(ctx context.Context, from, to uint32) error {
	for over := time.Now().Add(fillTimeout); ; {
		// An interrupt must not abandon the request, which could then be applied after Clean.
		asked, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.timeout())
		err := s.own.fill(asked, from, to)
		cancel()
		if !isTransient(err) || ctx.Err() != nil || time.Now().After(over) {
			return err
		}
		wait.For(ctx, retryDelay)
	}
}

// isTransient reports whether err may go away on a retry.
func isTransient(err error) bool {
	return errors.Is(err, client.ErrUnknown) || errors.Is(err, client.ErrUnreachable) ||
		status.Code(err) == codes.Unavailable
}

// cleanKeys is the number of keys deleted per request.
const cleanKeys = 10_000

// Clean deletes all keys of the run, without recording the deletes.
func (s *Store) Clean(ctx context.Context) error { return s.CleanAt(ctx, s.conns[0]) }

// CleanAt is like Clean, but uses the cluster behind conn.
func (s *Store) CleanAt(ctx context.Context, conn *client.Client) error {
	for from := 0; from < s.Keys; from += cleanKeys {
		_, err := subtree.DeleteRange(ctx, conn, s.appendKey(nil, uint32(from)),
			s.appendKey(nil, uint32(min(from+cleanKeys, s.Keys))))
		if err != nil {
			return fmt.Errorf("failed to delete the run's keys with prefix %s: %w", s.Prefix, err)
		}
	}
	from, to := prefixRange(s.Prefix) // only the keys of unexpired leases remain
	if _, err := subtree.DeleteRange(ctx, conn, from, to); err != nil {
		return fmt.Errorf("failed to delete the remaining keys with prefix %s: %w", s.Prefix, err)
	}
	return nil
}

// History returns everything that was recorded. It must be called after the load has ended and
// Finish has returned.
func (s *Store) History() *checker.History {
	h := &checker.History{
		Clusters: s.clusters, Holds: s.holds, Leases: s.leases, KeyName: s.KeyName,
	}
	for _, c := range s.clients {
		h.Clients = append(h.Clients, c.recorded)
	}
	for _, w := range s.watchers {
		h.Watches = append(h.Watches, w.Watch)
	}
	h.Watches = append(h.Watches, s.short...)
	return h
}

// recordCluster records the cluster that a member belongs to.
func (s *Store) recordCluster(cluster, member uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clusters[cluster] = member
}

func (s *Store) held(hold checker.Hold) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holds = append(s.holds, hold)
}

// versionsOf converts the keys in a response to history versions.
func (s *Store) versionsOf(kvs []*mvccpb.KeyValue) []checker.Version {
	if len(kvs) == 0 {
		return nil
	}
	out := make([]checker.Version, 0, len(kvs))
	for _, kv := range kvs {
		if n, ok := s.keyNumber(kv.Key); ok {
			out = append(out, checker.Version{
				Key: n, Value: s.valueOf(kv.Value), Revision: kv.ModRevision,
			})
		}
	}
	return out
}

// valueOf returns the identifier of the write that produced b, or checker.Foreign if b is truncated
// or unrecognized.
func (s *Store) valueOf(b []byte) uint64 {
	value := valueOf(b, s.filler)
	if value != checker.Foreign && len(b) != s.sizeOf(value) {
		return checker.Foreign
	}
	return value
}
