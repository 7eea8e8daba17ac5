package metrics

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	findingMetric = "kvorum_health_finding"
	healthyMetric = "kvorum_healthy"
	expiryMetric  = "kvorum_certificate_expiry_timestamp_seconds"
	// healthMaxAge limits how often scrapes, which need no credentials, query the other members.
	healthMaxAge = time.Second
	// healthWait limits how long a peer that hangs delays a scrape.
	healthWait = 300 * time.Millisecond
)

// healthCache shares one assessment among scrapes. It is safe for concurrent use.
type healthCache struct {
	mu       sync.Mutex
	at       time.Time
	findings health.Findings
	// running is closed when the assessment in progress ends. It is nil if there is none.
	running chan struct{}
}

// get returns the previous findings if an assessment takes long, or nil if it is the first.
func (c *healthCache) get(server *member.Server) health.Findings {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running == nil && time.Since(c.at) >= healthMaxAge {
		c.running = make(chan struct{})
		go c.runAssessment(server)
	}
	if done := c.running; done != nil {
		c.mu.Unlock()
		wait.Within(healthWait, done)
		c.mu.Lock()
	}
	return c.findings
}

func (c *healthCache) runAssessment(server *member.Server) {
	report := server.Monitor.Health(context.Background())
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.running)
	c.findings, c.at, c.running = report.Findings, time.Now(), nil
}

// findings sends the findings of the whole cluster, if they are known. Those about the machine
// named self are labeled as local.
func (s sender) findings(all health.Findings, self string) {
	if all == nil {
		return
	}
	healthy := 0.0
	if all.Healthy() {
		healthy = 1
	}
	s.gauge(healthyMetric, "Whether the cluster and its logical clusters have at most warnings.",
		healthy)
	type labels struct{ code, severity, scope, cluster, member string }
	counts := make(map[labels]float64)
	for _, f := range all {
		counts[labels{string(f.Code), string(f.Severity), string(f.Scope), f.Cluster, f.Member}]++
	}
	for l, n := range counts {
		s.gauge(findingMetric, "Number of health findings in the cluster and "+
			"its logical clusters.", n, "code", l.code, "severity", l.severity, "scope", l.scope,
			"logical_cluster", l.cluster, "member", l.member,
			"local", fmt.Sprint(l.member == self))
	}
}

// expiries sends the result of tlsconfig.Expiries.Earliest for the client or the peer ports.
func (s sender) expiries(port string, earliest map[string]time.Time) {
	for kind, at := range earliest {
		s.gauge(expiryMetric, "Unix time at which the first TLS certificate of a kind expires.",
			float64(at.Unix()), "port", port, "kind", kind)
	}
}

// Samples returns the current metrics for a bug report, by name and labels. A histogram has its
// count, its sum and its cumulative buckets. Labels that hold keys are left out.
func (m *Metrics) Samples() (map[string]string, error) {
	families, err := m.gatherer(nameFilter{}, false).Gather()
	all := make(map[string]string)
	for _, family := range families {
		for _, metric := range family.Metric {
			var labels []string
			for _, l := range metric.Label {
				if l.GetName() != "prefix" {
					labels = append(labels, l.GetName()+"="+l.GetValue())
				}
			}
			value := fmt.Sprint(metric.GetGauge().GetValue() + metric.GetCounter().GetValue() +
				metric.GetSummary().GetSampleSum())
			if h := metric.Histogram; h != nil {
				value = fmt.Sprintf("count=%d sum=%g", h.GetSampleCount(), h.GetSampleSum())
				for _, b := range h.Bucket {
					value += fmt.Sprintf(" le%g=%d", b.GetUpperBound(), b.GetCumulativeCount())
				}
			}
			if value != "0" || metric.Counter == nil { // most combinations of labels never occur
				all[family.GetName()+"{"+strings.Join(labels, ",")+"}"] = value
			}
		}
	}
	return all, err
}
