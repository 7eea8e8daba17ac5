package etcdhttp

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/api/etcd"
	"github.com/kvorum/kvorum/internal/cluster/health"
)

// probes serves the health check endpoints.
type probes struct {
	member  Member
	machine Machine
	checks  Checks
	log     *slog.Logger
}

// healthResponse is the response body of /health.
type healthResponse struct {
	Health string `json:"health"`
	Reason string `json:"reason"`
}

// serveHealth serves /health?serializable=true&exclude=ALARM.
func (h *probes) serveHealth(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	reason := h.unhealthyReason(r.Context(), query["exclude"], query.Get("serializable") == "true")
	h.checks.Health(reason == "")
	if reason == "" {
		writeJSON(w, healthResponse{Health: "true"})
		return
	}
	h.log.Warn("/health error", "reason", reason, "status-code", http.StatusServiceUnavailable)
	// As in etcd, http.Error appends a newline and sets the content type to text/plain.
	http.Error(w, `{"health":"false","reason":`+jsonString(reason)+`}`,
		http.StatusServiceUnavailable)
}

// unhealthyReason returns why the member is unhealthy, or "" if it is healthy.
func (h *probes) unhealthyReason(ctx context.Context, excluded []string, serializable bool) string {
	if reason := h.findings(excluded, serializable).First(health.HealthReason); reason != "" {
		return reason
	}
	if err := h.member.Healthy(ctx, serializable); err != nil {
		return "RANGE ERROR:" + textOf(err)
	}
	return ""
}

// textOf returns the message that a gRPC client would receive for err.
func textOf(err error) string { return status.Convert(etcd.Status(err)).Message() }

// findings assesses the facts on which etcd bases its responses.
func (h *probes) findings(excludedAlarms []string, serializable bool) health.Findings {
	var m health.Member
	for _, a := range h.member.ActiveAlarms() {
		if !slices.Contains(excludedAlarms, a.Alarm.String()) {
			m.Observe(health.Alarm(a.MemberID, a.Alarm.String()))
		}
	}
	if !serializable && !h.member.HasLeader() {
		m.Observe(health.Observation{Code: health.NoLeader})
	}
	return m.Findings()
}

// check is one named health check.
type check struct {
	name string
	run  func(context.Context) error
}

// checkList is the set of checks behind one probe endpoint.
type checkList struct {
	kind   string // livez or readyz
	checks []check
	probes *probes
}

// livez returns the liveness checks. A failure means that the process should be restarted.
func (h *probes) livez() *checkList {
	return &checkList{
		kind: "livez", probes: h, checks: []check{{"serializable_read", h.readable(true)}},
	}
}

// readyz returns the readiness checks. A failure means that the member should not receive traffic.
func (h *probes) readyz() *checkList {
	return &checkList{kind: "readyz", probes: h, checks: []check{
		{"data_corruption", h.uncorrupted},
		{"serializable_read", h.readable(true)},
		{"linearizable_read", h.readable(false)},
		{"non_learner", h.voting},
		{"promoted", h.promoted},
		{"logical_clusters", h.caughtUp(false)},
		{"deleted_clusters", h.caughtUp(true)},
	}}
}

func (h *probes) readable(serializable bool) func(context.Context) error {
	return func(ctx context.Context) error { return h.member.Healthy(ctx, serializable) }
}

func (h *probes) uncorrupted(context.Context) error {
	if reason := h.findings(nil, true).First(health.CorruptionCheck); reason != "" {
		return errors.New(reason)
	}
	return nil
}

func (h *probes) voting(context.Context) error {
	if h.member.IsLearner() {
		return errors.New("not supported for learner")
	}
	return nil
}

// optionalChecks run only with ?include=NAME. They hold back a rollout, although the member can
// serve clients.
var optionalChecks = []string{"promoted", "deleted_clusters"}

// promoted fails for a member that joined as a voter, but does not vote yet. Such a member serves
// clients, but a rollout must not stop the next voter.
func (h *probes) promoted(context.Context) error {
	for _, m := range h.member.Members() {
		if m.ID == h.member.ID() && (!m.IsLearner || m.IsManualLearner()) {
			return nil
		}
	}
	return errors.New("the member is still joining")
}

// errNotApplicable omits a check from the response, which then equals etcd's.
var errNotApplicable = errors.New("not applicable")

func (h *probes) caughtUp(deleted bool) func(context.Context) error {
	return func(ctx context.Context) error {
		if h.machine == nil {
			return errNotApplicable
		}
		// The call also marks the end of the start, so that later clusters do not affect readiness.
		if err := h.machine.CheckReady(ctx, deleted); h.machine.HasTenants() {
			return err
		}
		return errNotApplicable
	}
}

// addTo registers one path that runs all checks, and one path for each check.
func (l *checkList) addTo(mux *http.ServeMux) {
	path := "/" + l.kind
	mux.HandleFunc(path, onlyGet(func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		excluded := query["exclude"]
		for _, name := range optionalChecks {
			if !slices.Contains(query["include"], name) {
				excluded = append(excluded, name)
			}
		}
		var checks []check
		for _, c := range l.checks {
			if !slices.Contains(excluded, c.name) {
				checks = append(checks, c)
			}
		}
		l.serve(w, r, checks)
	}))
	for i := range l.checks {
		mux.HandleFunc(path+"/"+l.checks[i].name,
			onlyGet(func(w http.ResponseWriter, r *http.Request) {
				l.serve(w, r, l.checks[i:i+1])
			}))
	}
}

// serve runs checks. It lists the individual results if one fails or if ?verbose is set.
func (l *checkList) serve(w http.ResponseWriter, r *http.Request, checks []check) {
	var text strings.Builder
	failed := false
	for _, c := range checks {
		err := c.run(r.Context())
		if err == errNotApplicable {
			continue
		}
		l.probes.checks.Check(l.kind, c.name, err == nil)
		if err != nil {
			failed = true
			fmt.Fprintf(&text, "[-]%s failed: %s\n", c.name, textOf(err))
			continue
		}
		fmt.Fprintf(&text, "[+]%s ok\n", c.name)
	}
	if failed {
		l.probes.log.Warn("Health check error", "path", r.URL.Path, "reason", text.String(),
			"status-code", http.StatusServiceUnavailable)
		http.Error(w, text.String(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if r.URL.Query().Has("verbose") {
		fmt.Fprint(w, text.String())
	}
	fmt.Fprint(w, "ok\n")
}
