package console

import (
	"context"
	"log/slog"
	"net/http"
	"time"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/api/rest"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/telemetry/diagnostics"
	"github.com/kvorum/kvorum/internal/telemetry/metrics"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/replica/archive"
)

// Path is the URL prefix of the console and its API.
const Path = "/console/"

const (
	dataPath    = Path + "v1/"
	clusterPath = dataPath + "cluster"
	eventsPath  = dataPath + "events"
	membersPath = dataPath + "members"
	// maxStreams limits a host's open cluster event streams and, separately, its change streams.
	maxStreams = 64
)

// Config configures the console.
type Config struct {
	// ReadOnly hides all controls that modify data, and rejects the administrative actions.
	ReadOnly bool
	// History returns the member's samples of the given last period. It may be nil.
	History func(time.Duration) []metrics.Sample
	// Notes holds the member's diagnostics. It may be nil.
	Notes *diagnostics.Recorder
	// Archive is the member's continuous backup location, or nil if it has none.
	Archive archive.Store
	// ArchiveURL is the location as it must be passed to commands, or "" if that equals
	// Archive.String(). ArchiveSealed is set if the archive is encrypted, so that commands also
	// need its key.
	ArchiveURL    string
	ArchiveSealed bool
	// Logical is the name of the member's logical cluster, or "".
	Logical string
	// Clusters reports the logical clusters, without authorization. It is nil in one of them.
	Clusters func(
		context.Context, *clusterspb.ClusterListRequest,
	) (*clusterspb.ClusterListResponse, error)
	// Maintenance authorizes its callers. It is nil in a logical cluster.
	Maintenance clusterspb.ClusterMaintenanceServer
	// Up is nil unless "kvorum up" has started the member.
	Up LocalCluster
	// Logger receives warnings about refused streams. It may be nil.
	Logger *slog.Logger
}

// settings is the response of settingsPath, which is public.
type settings struct {
	ReadOnly bool   `json:"read_only"`
	Logical  string `json:"logical_cluster,omitempty"`
	// User is the user whom the caller's client certificate authenticates, if any.
	User string `json:"certificate_user,omitempty"`
}

type handler struct {
	member       *Member
	cfg          Config
	views        *viewCache
	archiveCache archiveStatusCache
	tickets      tickets
	// streams counts the open cluster status streams (see serveEvents), and changes counts the open
	// streams of key changes.
	streams, changes *admission.Pool
	// subtreeSlot is held while a subtree request runs.
	subtreeSlot chan struct{}
}

// New returns the handler for the paths under Path. The page is public. With authentication
// enabled, each API endpoint checks the caller's permissions.
func New(m *Member, cfg Config) http.Handler {
	h := &handler{member: m, cfg: cfg, views: newViewCache(m.Monitor.View)}
	h.streams = admission.NewPool("console event streams", maxStreams)
	h.changes = admission.NewPool("console change streams", maxStreams)
	h.subtreeSlot = make(chan struct{}, 1)
	if cfg.History != nil {
		m.Reports.ServeReport(metricsReport, h.reportMetrics)
	}
	adminMux := http.NewServeMux()
	adminMux.HandleFunc(clusterPath, h.serveCluster)
	adminMux.HandleFunc(eventsPath, h.serveEvents)
	adminMux.HandleFunc(memberPath, h.serveMember)
	adminMux.HandleFunc(entriesPath, h.serveEntries)
	adminMux.HandleFunc(archivePath, h.serveArchive)
	adminMux.Handle(raftPath, jsonHandler(h.raft))
	adminMux.Handle(selfPath, jsonHandler(h.self))
	adminMux.Handle(clustersPath, jsonHandler(h.clusters))
	adminMux.Handle(resourcesPath, jsonHandler(h.resources))
	if cfg.Maintenance != nil {
		adminMux.HandleFunc(clustersPath+"/{name}/metrics", h.serveClusterMetrics)
	}
	adminMux.HandleFunc(dataPath, func(w http.ResponseWriter, _ *http.Request) {
		fail(w, http.StatusNotFound, "not_found",
			"no such path: expected "+clusterPath+", "+eventsPath+", "+memberPath+", "+entriesPath+
				" or "+archivePath)
	})
	mux := http.NewServeMux()
	mux.Handle(dataPath, rest.OnlyRoot(m.Auth, adminMux))
	mux.Handle(childrenPath, jsonHandler(h.children))
	mux.Handle(searchPath, jsonHandler(h.search))
	mux.Handle(historyPath, jsonHandler(h.history))
	mux.Handle(versionPath, jsonHandler(h.version))
	mux.Handle(topPath, jsonHandler(h.top))
	mux.Handle(allowedPath, jsonHandler(h.allowed))
	mux.Handle(undoCheckPath, jsonHandler(h.undoCheck))
	mux.Handle(locksPath, jsonHandler(h.locks))
	mux.Handle(leasesPath, jsonHandler(h.leases))
	mux.Handle(membersPath, jsonHandler(h.summary))
	mux.Handle(accountsPath, jsonHandler(h.accounts))
	mux.Handle(changesPath, rest.WithCaller(http.HandlerFunc(h.serveChanges)))
	mux.Handle(exportPath, h.subtreeHandler(h.export))
	mux.Handle(changeSetsPath, jsonHandler(h.changeSets))
	mux.Handle(momentsPath, jsonHandler(h.moments))
	mux.Handle(undoPlansPath, jsonHandler(h.undoPlans))
	mux.Handle(metricsPath, jsonHandler(h.metrics))
	mux.Handle(sizesPath, jsonHandler(h.sizes))
	mux.Handle(quotasPath, jsonHandler(h.quotas))
	mux.Handle(deletedPath, jsonHandler(h.deleted))
	mux.Handle(latestChangesPath, jsonHandler(h.latestChanges))
	mux.HandleFunc(snapshotPath, h.serveSnapshot)
	mux.Handle(settingsPath, rest.WithCaller(http.HandlerFunc(h.serveSettings)))
	mux.Handle(Path, &page{member: m, isLocal: cfg.Up != nil})
	all := http.NewServeMux()
	all.Handle("POST "+planPath, h.subtreeHandler(h.plan))
	all.Handle("POST "+undoPath, h.withSubtreeSlot(h.serveUndo))
	all.Handle("POST "+crossCheckPath, rest.OnlyRoot(m.Auth, http.HandlerFunc(h.serveCrossCheck)))
	all.Handle("POST "+signInPath, withSessionRequest(h.serveSignIn))
	all.Handle("POST "+signOutPath, withSessionRequest(h.serveSignOut))
	all.Handle("POST "+putTTLPath, rest.WithCaller(http.HandlerFunc(h.servePutTTL)))
	for name, do := range h.actions() {
		serve := h.serveAction(do, func() int64 { return maxActionBytes })
		all.Handle("POST "+adminPath+name, rest.OnlyRoot(m.Auth, serve))
	}
	all.Handle("/", onlyRead(mux))
	return withoutAuthChallenge(all)
}

// withoutAuthChallenge removes WWW-Authenticate from responses, so that browsers do not show their
// own password dialog instead of the console's sign-in form. It applies to all requests, because
// over plain HTTP browsers do not indicate whether a request comes from a script.
func withoutAuthChallenge(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(&noChallengeWriter{w}, r)
	})
}

type noChallengeWriter struct{ http.ResponseWriter }

func (w *noChallengeWriter) WriteHeader(status int) {
	w.Header().Del("WWW-Authenticate")
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap supports http.ResponseController.
func (w *noChallengeWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// onlyRead rejects methods other than GET and HEAD.
func onlyRead(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			w.Header().Set("Allow", "GET, HEAD")
			fail(w, http.StatusMethodNotAllowed, "method_not_allowed",
				"this endpoint is read-only: use GET")
			return
		}
		w.Header().Set("Cache-Control", "no-store")
		next.ServeHTTP(w, r)
	})
}

func (h *handler) serveSettings(w http.ResponseWriter, r *http.Request) {
	s := settings{ReadOnly: h.cfg.ReadOnly, Logical: h.cfg.Logical}
	// A certificate whose name is not a user's only admits the browser to the port.
	caller := auth.CallerFrom(r.Context())
	onlyCertificate := caller.CommonName != "" && !caller.HasToken && !caller.HasPassword
	if onlyCertificate && h.member.Local.AuthEnabled() &&
		h.member.Auth.RequireUser(r.Context()) == nil {
		s.User = caller.CommonName
	}
	w.Header().Set("Content-Type", "application/json")
	_ = terminal.PrintJSON(w, s)
}

func (h *handler) serveCluster(w http.ResponseWriter, r *http.Request) {
	get := h.views.get
	if r.URL.Query().Has("prompt") {
		get = h.views.getPromptly
	}
	view, err := get(r.Context())
	if err != nil {
		return // the client has disconnected
	}
	w.Header().Set("Content-Type", "application/json")
	_ = terminal.PrintJSON(w, view)
}

func (h *handler) serveEvents(w http.ResponseWriter, r *http.Request) {
	h.serveStream(w, r, h.streams, func(out *sender) {
		s := &stream{
			sender: out, views: h.views, allow: h.member.Auth.RequireAdmin,
			done: h.member.Local.Done(),
		}
		s.run(r.Context())
	})
}

func fail(w http.ResponseWriter, status int, code, message string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = terminal.PrintJSON(w, map[string]string{"error": code, "message": message})
}
