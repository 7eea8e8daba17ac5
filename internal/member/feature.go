package member

import (
	"context"
	"net"
	"net/http"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/handshake"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/member/upgrade"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/transport"
)

// A Feature adds an optional part to a member. Open calls it once the store is open and the
// services exist, but before the engine does. It may set the exported fields of the services and of
// Extensions. It must not start goroutines, because Open can still fail.
type Feature func(*Assembly) error

// Assembly is a member that is being opened, with the parts that only features may use. They stay
// valid until the member is closed.
type Assembly struct {
	*Server
	*Extensions
	// Config has its defaults.
	Config Config
	// Store is accessed without authorization.
	Store *store.Store
	// Dir is the claimed data directory, and Identity what it recorded at that time.
	Dir      *datadir.Dir
	Identity datadir.Identity
	// IsFounder is set if this start bootstraps the cluster.
	IsFounder bool
	// Since is the member's start time.
	Since      time.Time
	Handshaker *handshake.Handshaker
	Upgrade    *upgrade.Coordinator
}

// Extensions are the points of a member's life at which features run. All are optional.
type Extensions struct {
	// Tasks are started in order, after those of the services.
	Tasks []supervisor.Component
	// Findings are further sources of the member's health findings.
	Findings []func() []health.Observation
	// Sizes observes the changes of the store.
	Sizes SizeObserver
	// WrapPeerHandler wraps all HTTP handlers of the peer port.
	WrapPeerHandler func(http.Handler) http.Handler

	// OpenEngine replaces the opening of the replica. It sets the engine of Server.Local, and takes
	// ownership of the store and of Config.PeerListeners.
	OpenEngine func() error
	// Published runs once the member has a leader and is in the member list, unless it is in an
	// etcd cluster. Setup follows, and the requests to a new cluster wait for it. BeforeReady is
	// the last step before Server.Ready is closed.
	Published   func()
	Setup       func(context.Context)
	BeforeReady func()
	// BeforeForcing can reject Config.ForceNewCluster. AfterForcing runs once the member has
	// applied its whole Raft log as the only member.
	BeforeForcing func() error
	AfterForcing  func()
	// CheckRestart returns an error if a part of the process would not return from a restart.
	CheckRestart func() error

	// UnguardedWrite is access.Config.Unguarded.
	UnguardedWrite func(proto.Message) bool
	// RepairsDatabase reports whether a corrupt database is repaired without a request.
	RepairsDatabase func() bool

	peerRoutes map[string]http.Handler
}

// SizeObserver is notified on the apply goroutine, and must not block or call the store.
type SizeObserver interface {
	// Resized is called for each put and delete, before its batch is committed.
	Resized(mvcc.Resize)
	// Open is called before the first change, once all features are attached. It may read files.
	Open()
	// Installed is called when a snapshot has replaced the database.
	Installed()
}

// HandlePeers adds a route such as "POST /path" to the peer port. Browsers cannot use it.
func (e *Extensions) HandlePeers(route string, h http.Handler) {
	if e.peerRoutes == nil {
		e.peerRoutes = make(map[string]http.Handler)
	}
	e.peerRoutes[route] = netutil.GuardOrigin(h)
}

// PeerHandler returns the HTTP handler of the peer port. It serves the routes of the features, and
// passes all other requests to next.
func (s *Server) PeerHandler(next http.Handler) http.Handler {
	// An http.ServeMux would redirect the paths that are not clean, which etcd passes on.
	var h http.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if route := s.extensions.peerRoutes[r.Method+" "+r.URL.Path]; route != nil {
			route.ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
	if wrap := s.extensions.WrapPeerHandler; wrap != nil {
		h = wrap(h)
	}
	return h
}

// OpenReplica starts Kvorum's protocol on an existing Raft log, for an engine that has used another
// one. It takes ownership of the store and the listeners.
func (a *Assembly) OpenReplica(listeners []net.Listener) (*replica.Member, *transport.GRPC, error) {
	return a.openReplica(listeners, false, nil)
}

// PairLog pairs the data directory with a Raft log that such an engine has created.
func (a *Assembly) PairLog() error {
	id, err := a.Dir.Read()
	if err != nil || id.LogToken != "" { // Open has paired a log that existed
		return err
	}
	return a.renewPair(&id)
}

// attach runs the features, and then lets the store call the services.
func (s *Server) attach(features []Feature, have datadir.Identity, isFounder bool) error {
	a := &Assembly{
		Server: s, Extensions: &s.extensions, Config: s.cfg, Store: s.store, Dir: s.dir,
		Identity: have, IsFounder: isFounder, Since: s.since, Handshaker: s.handshaker,
		Upgrade: s.upgrade,
	}
	for _, feature := range features {
		if err := feature(a); err != nil {
			return err
		}
	}
	s.Monitor.Inspector.Observers = s.observers()
	s.attachStore()
	return nil
}
