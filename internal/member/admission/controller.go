package admission

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/raft/sizing"
)

// Config configures a Controller.
type Config struct {
	Limits sizing.Limits
	// ProcessMemory, if set, returns the memory that the process uses, not counting garbage.
	// Otherwise the controller adds up the components of the members.
	ProcessMemory func() int64
	// Resized, if set, returns new limits if the memory budget differs from totalBytes. It is
	// called several times per second, and requires ProcessMemory.
	Resized  func(totalBytes int64) (l sizing.Limits, changed bool)
	Fairness Fairness
	Logger   *slog.Logger
}

// Fairness configures fair scheduling and rate limits.
type Fairness struct {
	// Disabled turns off fair scheduling. Rate limits still apply.
	Disabled bool
	// Limits maps user names to their maximum cost per second, where 0 means no limit.
	// DefaultLimit applies to all other clients.
	Limits       map[string]float64
	DefaultLimit float64
}

// Controller shares the resources of a process. It is safe for concurrent use.
type Controller struct {
	governor
	cfg                            Config
	connections, streams, watchers *Pool
	unnamedConns                   atomic.Uint64 // numbers the connections that have no port
	passwordClusters               atomic.Int64  // counts the clusters that are checking passwords
	leasingMembers                 atomic.Int64  // see Cluster.LeasedKeyMemory
	lastResort                     lastResort
	filesWarning                   warning

	running   chan struct{} // full while a call of Cluster.Run runs the goroutines
	membersMu sync.Mutex    // held while the members are sampled, so that none closes
	members   map[*Cluster]struct{}

	allowance        atomic.Int64 // see nextAllowance
	shared           atomic.Bool  // several clients were active at the last tick
	lateTicks        uint8        // belongs to runScheduler
	wake, queryPeers chan struct{}

	mu            sync.Mutex // guards the fields below
	scheduled     map[*Cluster]struct{}
	local, remote activeClients
	queriedAt     time.Time
}

// New returns a Controller without members.
func New(cfg Config) *Controller {
	l := cfg.Limits
	c := &Controller{
		cfg: cfg, connections: newMemoryPool("connections", l.Connections),
		streams:  newMemoryPool("streams", l.Streams),
		watchers: newMemoryPool("watchers", l.Watchers),
		running:  make(chan struct{}, 1), members: map[*Cluster]struct{}{},
		wake: make(chan struct{}, 1), queryPeers: make(chan struct{}, 1),
		scheduled: map[*Cluster]struct{}{},
	}
	c.init(l)
	return c
}

// Store is the part of store.Store that a Cluster uses.
type Store interface {
	Auth() *auth.State
	DeleteCost(deletes []*pb.DeleteRangeRequest, maxBytes int64) (mvcc.DeleteCost, error)
	DropValueCache()
	IndexBytes() int64
	LeaseCount() int
	LogicalBytes() int64
	Members() []store.Member
	MemoryUse() store.MemoryUse
	Quotas() []store.Quota
	Range(ctx context.Context, req *pb.RangeRequest) (*pb.RangeResponse, error)
	ResizeCaches(valueBytes, blockBytes int64)
	ResizeIndex(sizeBytes int64)
	RevokeCost(id lease.ID) mvcc.DeleteCost
	SampleHistory(n int) (keys []string, bytesEach int64, err error)
	SizeBytes() int64
	SmallRangeBytes(key, end []byte, maxBytes int64) (size int64, ok bool)
	SmallRangeBytesOnDisk(key, end []byte, maxBytes int64) (size int64, ok bool)
	UsesDiskIndex() bool
	ValueCacheMisses() uint64
}

// ClusterLimits holds the settings that apply to each cluster separately.
type ClusterLimits struct {
	// MaxLeases, if positive, limits the leases of the cluster.
	MaxLeases int
}

// Member holds the parts of a member that admission uses. The functions must be safe for concurrent
// use, and are not called before the member's first request or Cluster.Run.
type Member struct {
	Store Store
	Hub   *watch.Hub
	// Audit returns an error if the audit log must record a request but cannot.
	Audit func(req proto.Message, write bool) error
	// Authorize checks the permissions for a write. It may block.
	Authorize func(context.Context, auth.Caller, proto.Message) error
	// Quota returns the storage quota, and Compacts reports whether the history is compacted
	// automatically as the database nears it.
	Quota    func() int64
	Compacts func() bool
	// Shares may be nil.
	Shares Shares
	// Disk may be nil.
	Disk Disk

	ClusterLimits
	Logger *slog.Logger
}

// Cluster admits the requests of one member. It is safe for concurrent use.
type Cluster struct {
	*Controller
	// Budgets holds the cluster's accounts in the budgets of the process.
	Budgets Budgets
	id      uint64
	member  Member

	caches                        caches       // belongs to runSampler
	componentBytes                atomic.Int64 // see runMeter
	othersLeasedBytes             atomic.Int64 // see LeasedKeyMemory
	spared                        atomic.Bool  // from memory pressure; see spareSmallClusters
	delayedWrites, rejectedWrites atomic.Uint64
	history                       history
	downloads                     downloads
	delayWarning                  warning

	mu                sync.Mutex // guards the fields below
	flows             map[Principal]*flow
	overflow          flow               // see maxFlows
	backlogged        map[*flow]struct{} // flows that may have queued requests
	isScheduled       bool
	busyAt, renewedAt time.Time
	limitedBytes      int // of the requests that wait for a rate limit
	windows           [classes]window
	proposals         proposals
	resources         resources
	leases            leases
	passwords         passwords
	stats             Stats
}

// NewCluster returns the admission of a member. id is Root or the ID of a logical cluster.
func (c *Controller) NewCluster(id uint64, m Member) *Cluster {
	all := c.budgets
	cluster := &Cluster{
		Controller: c, id: id, member: m,
		Budgets: Budgets{
			all.Requests.NewAccount(), all.Bodies.NewAccount(), all.Responses.NewAccount(),
			all.Backlog.NewAccount(),
		},
		flows: map[Principal]*flow{}, backlogged: map[*flow]struct{}{},
		proposals: proposals{maxBytes: maxProposedBytes},
		downloads: downloads{pool: NewPool("snapshot downloads", maxDownloads)},
	}
	if queue := c.Limits().QueueBytes; queue > 0 {
		cluster.proposals.maxBytes = min(maxProposedBytes, queue/2)
	}
	return cluster
}

// Run includes the member in the controller's measurements until ctx is done. Members may start and
// stop in any order.
func (c *Cluster) Run(ctx context.Context) {
	if c.Limits().TotalBytes != 0 && c.cfg.ProcessMemory == nil {
		var meter sync.WaitGroup
		meter.Go(func() { c.runMeter(ctx) })
		defer meter.Wait()
	}
	c.membersMu.Lock()
	c.members[c] = struct{}{}
	c.membersMu.Unlock()
	select {
	case c.running <- struct{}{}:
		var scheduler sync.WaitGroup
		scheduler.Go(func() { c.runScheduler(ctx) })
		c.runSampler(ctx)
		scheduler.Wait()
		<-c.running
	case <-ctx.Done():
	}
	c.membersMu.Lock()
	delete(c.members, c)
	c.membersMu.Unlock()
}

// warning limits a log message to one per minute. It is safe for concurrent use.
type warning struct{ loggedAt atomic.Int64 }

func (w *warning) isDue() bool {
	last, now := w.loggedAt.Load(), time.Now().UnixNano()
	return time.Duration(now-last).Abs() >= time.Minute && w.loggedAt.CompareAndSwap(last, now)
}
