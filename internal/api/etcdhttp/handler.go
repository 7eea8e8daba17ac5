package etcdhttp

import (
	"cmp"
	"context"
	"encoding/json"
	"expvar"
	"fmt"
	"log/slog"
	"net/http"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/replica/group"
)

// Member is the part of a running member that the handlers use. *local.Member implements it.
type Member interface {
	ID() group.MemberID
	HasLeader() bool
	// Healthy returns nil if this member can serve a read: a local one if serializable is set, and
	// a linearizable one otherwise.
	Healthy(ctx context.Context, serializable bool) error
	ActiveAlarms() []*pb.AlarmMember
	IsLearner() bool
	Members() []store.Member
	ClusterID() uint64
	// ClusterFingerprint distinguishes this cluster from others that have the same ClusterID.
	ClusterFingerprint() local.Fingerprint
	// AuthEnabled reports whether callers must authenticate.
	AuthEnabled() bool
	// ClusterVersion returns the version that all members support. StorageVersion returns the
	// version of the storage schema.
	ClusterVersion() string
	StorageVersion() string
}

// Machine runs the logical clusters of a member's process. Its methods are safe for concurrent use.
type Machine interface {
	HasTenants() bool
	// CheckReady returns an error while their copies on this machine catch up after its start.
	// deleted selects the copies of deleted clusters instead of those that serve clients.
	CheckReady(ctx context.Context, deleted bool) error
}

// Checks records the results of health checks as metrics. Its methods are safe for concurrent use.
type Checks interface {
	// Health records the result of a /health request.
	Health(ok bool)
	// Check records the result of one named check. kind is "livez" or "readyz".
	Check(kind, name string, ok bool)
}

// Settings is the part of Config that an operator or an embedding program chooses.
type Settings struct {
	// ConsoleReadOnly rejects writes through the console's routes to the gateway.
	ConsoleReadOnly bool
	// CORS and Hosts are the values of --cors and --host-whitelist: empty if the flag was not
	// given, and netutil.AnyOrigin to allow everything. See docs/reference/etcd-http-api.md.
	CORS, Hosts []string
	// Embedded is set when the member runs inside another program. That program's command line and
	// expvar variables may contain secrets, so /debug/vars omits them.
	Embedded bool
}

// Config configures the handlers. Member is required.
type Config struct {
	Settings
	Member Member
	// Machine is nil in a logical cluster.
	Machine Machine
	// Gateway is a connection to the member's own gRPC services, used to serve /v3/. If it is nil,
	// the JSON gateway is disabled.
	Gateway grpc.ClientConnInterface
	// MaxRequestBytes is the maximum size of a write request. The gateway derives its limit for
	// JSON messages from it.
	MaxRequestBytes int
	// LogPosition, if not nil, serves bootstrap.PositionPath on the peer port.
	LogPosition func() bootstrap.LogPosition
	// Metrics, if not nil, serves /metrics.
	Metrics http.Handler
	// Checks, if not nil, records the results of health checks.
	Checks Checks
	// Console, if not nil, serves /console/.
	Console http.Handler
	// Migration, if not nil, returns the state for /migration; see migration.Migrator.Status.
	Migration func() (memberspb.Migration, bool)
	// Pprof, if not nil, serves /debug/pprof/.
	Pprof http.Handler
	// Protect, if not nil, wraps /metrics and /debug/, except on the metrics port.
	Protect func(http.Handler) http.Handler
	// Other serves all other paths.
	Other http.Handler
	// Shared is set if the process also serves other tenants. /debug/vars is then empty.
	Shared bool
	Logger *slog.Logger
}

func (c Config) withDefaults() Config {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Checks == nil {
		c.Checks = noopChecks{}
	}
	if c.Protect == nil {
		c.Protect = unprotected
	}
	if c.Other == nil {
		c.Other = http.NotFoundHandler()
	}
	return c
}

func unprotected(h http.Handler) http.Handler { return h }

// noopChecks is a Checks that discards all results.
type noopChecks struct{}

func (noopChecks) Health(bool)                {}
func (noopChecks) Check(string, string, bool) {}

const consolePath = "/console/"

// New returns the handler for the client port. It fails if the JSON gateway cannot be set up.
func New(cfg Config) (http.Handler, error) {
	cfg = cfg.withDefaults()
	mux := http.NewServeMux()
	addMonitoring(mux, cfg)
	mux.HandleFunc("/version", onlyGet(cfg.serveVersion))
	if cfg.Migration != nil {
		mux.HandleFunc("/migration", onlyGet(cfg.serveMigration))
	}
	mux.Handle("/debug/vars", cfg.Protect(onlyGet(cfg.serveVars)))
	if cfg.Console != nil {
		mux.Handle(consolePath, cfg.Console)
		mux.HandleFunc("GET /console", redirectToConsole)
		mux.HandleFunc("GET /{$}", cfg.serveRoot)
	}
	if cfg.Pprof != nil {
		mux.Handle("/debug/pprof/", cfg.Protect(cfg.Pprof))
	}
	if cfg.Gateway != nil {
		gateway, err := newGateway(cfg)
		if err != nil {
			return nil, fmt.Errorf("failed to set up the JSON gateway: %w", err)
		}
		mux.Handle("/v3/", &websocketProxy{next: withBodyDeadline(gateway),
			origins: cfg.listedOrigins()})
		if cfg.Console != nil {
			addConsoleGateway(mux, withBodyDeadline(gateway), cfg.ConsoleReadOnly)
		}
	}
	return &access{cfg: cfg, policy: cfg.policy(), mux: mux}, nil
}

// NewMonitoring returns the handler for --listen-metrics-urls, which serves only metrics and health
// checks.
func NewMonitoring(cfg Config) http.Handler {
	cfg.Protect = unprotected
	cfg = cfg.withDefaults()
	mux := http.NewServeMux()
	addMonitoring(mux, cfg)
	return Guard(cfg, mux)
}

// serveRoot redirects browsers to the web console.
func (c Config) serveRoot(w http.ResponseWriter, r *http.Request) {
	w.Header().Add("Vary", "Accept")
	if !strings.Contains(r.Header.Get("Accept"), "text/html") {
		c.Other.ServeHTTP(w, r)
		return
	}
	redirectToConsole(w, r)
}

// redirectToConsole uses a relative URL, which also works when a proxy serves the member under a
// path prefix. http.Redirect would make the URL absolute.
func redirectToConsole(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Location", strings.TrimPrefix(consolePath, "/"))
	w.WriteHeader(http.StatusFound)
}

func addMonitoring(mux *http.ServeMux, cfg Config) {
	if cfg.Metrics != nil {
		mux.Handle("/metrics", cfg.Protect(cfg.Metrics))
	}
	h := &probes{member: cfg.Member, machine: cfg.Machine, checks: cfg.Checks, log: cfg.Logger}
	mux.HandleFunc("/health", onlyGet(h.serveHealth))
	h.livez().addTo(mux)
	h.readyz().addTo(mux)
}

// onlyGet rejects methods other than GET, as etcd does.
func onlyGet(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			w.Header().Set("Allow", http.MethodGet)
			http.Error(w, "Method Not Allowed", http.StatusMethodNotAllowed)
			return
		}
		serve(w, r)
	}
}

// writeJSON writes v as JSON without a trailing newline.
func writeJSON(w http.ResponseWriter, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	_, _ = w.Write(b)
}

// versions is the response body of /version.
type versions struct {
	Server  string `json:"etcdserver"`
	Cluster string `json:"etcdcluster"`
	Storage string `json:"storage"`
}

func (c Config) serveVersion(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	writeJSON(w, versions{
		Server: local.APIVersion, Cluster: c.Member.ClusterVersion(),
		Storage: c.Member.StorageVersion(),
	})
}

// serveMigration reports the phase of the migration from etcd, or "native" if there was none. It
// needs no authentication, so it omits the members.
func (c Config) serveMigration(w http.ResponseWriter, _ *http.Request) {
	m, _ := c.Migration()
	w.Header().Set("Content-Type", "application/json")
	writeJSON(w, memberspb.Migration{Phase: cmp.Or(m.Phase, "native"), Held: m.Held})
}

// serveVars serves the process's expvar variables. secret.HideArguments has already removed the
// secrets from the command line of the kvorum binary.
func (c Config) serveVars(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	if c.Shared {
		fmt.Fprintln(w, "{}")
		return
	}
	separator := "{\n"
	expvar.Do(func(v expvar.KeyValue) {
		if c.Embedded && v.Key != "memstats" {
			return
		}
		fmt.Fprintf(w, "%s%q: %s", separator, v.Key, v.Value)
		separator = ",\n"
	})
	fmt.Fprint(w, "\n}\n")
}
