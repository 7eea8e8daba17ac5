package metrics

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/server"
	"github.com/kvorum/kvorum/internal/server/health"
)

const (
	findingMetric = "kvorum_health_finding"
	healthyMetric = "kvorum_healthy"
	// healthMaxAge limits how often scrapes, which need no credentials, query the other members.
	healthMaxAge = time.Second
)

// healthCache shares one assessment among scrapes. It is safe for concurrent use.
type healthCache struct {
	mu       sync.Mutex // held during an assessment
	at       time.Time
	findings health.Findings
}

func (c *healthCache) get(member *server.Server) health.Findings {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.at) >= healthMaxAge {
		c.findings = member.Health(context.Background()).Findings
		c.at = time.Now()
	}
	return c.findings
}

// findings sends the findings of the whole cluster. self is the name of this member.
func (s sender) findings(all health.Findings, self string) {
	healthy := 0.0
	if all.Healthy() {
		healthy = 1
	}
	s.gauge(healthyMetric, "Whether the cluster and its logical clusters have at most warnings.",
		healthy)
	counts := make(map[health.Finding]float64)
	for _, f := range all {
		counts[health.Finding{
			Code: f.Code, Severity: f.Severity, Scope: f.Scope, Cluster: f.Cluster,
			Member: f.Member,
		}]++
	}
	for f, n := range counts {
		s.gauge(findingMetric, "Number of health findings in the cluster and its logical "+
			"clusters. local is true if the affected member runs in this process.", n,
			"code", string(f.Code), "severity", string(f.Severity), "scope", string(f.Scope),
			"logical_cluster", f.Cluster, "member", strings.ToValidUTF8(f.Member, "?"),
			"local", strconv.FormatBool(f.Member == self))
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
