package node

import (
	"runtime"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/internal/telemetry/diagnostics"
	"github.com/kvorum/kvorum/internal/util/buildinfo"
)

// bundlePart is a member's part of "kvorum status --bundle". It must contain no keys, values or
// credentials, so it has neither the server log nor the slow requests.
type bundlePart struct {
	Name          string                 `json:"name"`
	Version       string                 `json:"version"`
	Commit        string                 `json:"commit,omitempty"`
	Platform      string                 `json:"platform"`
	CPUs          int                    `json:"cpus,omitempty"`
	Started       time.Time              `json:"started"`
	Configuration map[string]string      `json:"configuration"`
	Events        []bundleEvent          `json:"events"`
	Autopilot     *monitor.AutopilotView `json:"autopilot,omitempty"`
	Metrics       map[string]string      `json:"metrics"`
	// Production is read by "kvorum check production". A logical cluster has none.
	Production *health.Review `json:"production,omitempty"`
}

type bundleEvent struct {
	Kind    diagnostics.Kind `json:"kind"`
	Began   time.Time        `json:"began"`
	Took    string           `json:"took"`
	Ongoing bool             `json:"ongoing,omitempty"`
	Member  string           `json:"member,omitempty"`
	Term    uint64           `json:"term,omitempty"`
	Failed  bool             `json:"failed,omitempty"` // a storage error may quote a key
}

// bundleReporter returns the Reporter of monitor.BundleReport.
func (d *servers) bundleReporter(cfg *Config, server *member.Server) peerrpc.Reporter {
	return func([]byte) (_ any, err error) {
		part := bundlePart{
			Name: cfg.Server.Name, Version: buildinfo.Version, Commit: cfg.Program.Commit,
			Platform:      runtime.Version() + " " + runtime.GOOS + "/" + runtime.GOARCH,
			Started:       d.diagnostics.Began.UTC(),
			Configuration: cfg.Flags, Autopilot: server.Monitor.AutopilotView(),
			Events: []bundleEvent{},
		}
		if !cfg.Server.SharesMachine {
			part.CPUs, part.Production = runtime.NumCPU(), reviewSettings(cfg, server)
		}
		for _, e := range d.diagnostics.Events() {
			event := bundleEvent{
				Kind: e.Kind, Began: e.Began.UTC(), Took: e.Took.String(), Ongoing: e.Ongoing,
				Term: uint64(e.Term), Failed: e.Failed != "",
			}
			if e.Member != 0 {
				event.Member = e.Member.String()
			}
			part.Events = append(part.Events, event)
		}
		part.Metrics, err = d.metrics.Samples()
		return part, err
	}
}
