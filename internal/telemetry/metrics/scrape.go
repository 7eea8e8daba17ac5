package metrics

import (
	"bufio"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
)

// Handler serves all metrics, or only those selected with ?name[]=. A filtered scrape is cheap:
// most other metrics are not computed, and the Go runtime's memory statistics, which stop the
// world, are read only if a go_ metric is requested.
func (m *Metrics) Handler() http.Handler {
	return promhttp.InstrumentMetricHandler(m.registry,
		http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			names := nameFilter{}
			for _, name := range r.URL.Query()["name[]"] {
				names[name] = true
			}
			all := m.gatherer(names, names.wants(findingMetric) || names.wants(healthyMetric))
			buffered := bufferedResponse{w, bufio.NewWriterSize(w, responseBufferBytes)}
			promhttp.HandlerFor(all, promhttp.HandlerOpts{}).ServeHTTP(buffered, r)
			_ = buffered.body.Flush() // it fails only if the client is gone
		}))
}

// responseBufferBytes saves most system calls of a scrape, because net/http writes 4 KiB at a time.
const responseBufferBytes = 64 << 10

type bufferedResponse struct {
	http.ResponseWriter
	body *bufio.Writer
}

func (r bufferedResponse) Write(p []byte) (int, error) { return r.body.Write(p) }

// Text returns all metrics in the text format of Prometheus.
func (m *Metrics) Text() (string, error) {
	families, err := m.gatherer(nameFilter{}, true).Gather()
	var text strings.Builder
	for _, family := range families {
		if _, err := expfmt.MetricFamilyToText(&text, family); err != nil {
			return "", err
		}
	}
	return text.String(), err
}

// methodPrefixes are the name prefixes of the metrics that rpcs.collectMethods emits.
var methodPrefixes = []string{
	"grpc_server_", "etcd_server_request_duration_", "etcd_server_range_duration_",
	"etcd_network_server_stream_failures_", "etcd_debugging_server_watch_send_loop_",
}

// gatherer returns a Gatherer for at least the given names. Only withHealth queries other members.
func (m *Metrics) gatherer(names nameFilter, withHealth bool) prometheus.Gatherer {
	registries := []*prometheus.Registry{m.registry}
	if names.wants(handlingMetric) {
		registries = append(registries, m.handling)
	}
	if !m.cfg.Shared && names.wantsSome("go_") {
		registries = append(registries, m.goRuntime)
	}
	if !m.cfg.Shared && names.wantsSome("process_") {
		registries = append(registries, m.process)
	}
	return prometheus.GathererFunc(func() (all []*dto.MetricFamily, err error) {
		all = gather(names, func(s sender) { m.collect(s, withHealth) })
		for _, registry := range registries {
			families, failure := registry.Gather()
			all, err = append(all, families...), errors.Join(err, failure)
		}
		slices.SortFunc(all, func(a, b *dto.MetricFamily) int {
			return strings.Compare(a.GetName(), b.GetName())
		})
		return all, err
	})
}

// collect sends the metrics that are read at scrape time.
func (m *Metrics) collect(s sender, withHealth bool) {
	m.work.collect(s)
	m.rpcs.collect(s)
	if slices.ContainsFunc(methodPrefixes, s.wantsSome) {
		m.rpcs.collectMethods(s)
	}
	if member := m.member.Load(); member != nil {
		member.collect(s)
		if withHealth {
			s.findings(m.health.get(member.member), member.member.Local.Name())
		}
	}
	if clusters := m.clusters.Load(); clusters != nil && s.wantsSome(logicalPrefix) {
		s.logicalMembers((*clusters)())
	}
}

// nameFilter is the set of requested metric names. An empty set selects all.
type nameFilter map[string]bool

func (a nameFilter) wants(name string) bool { return len(a) == 0 || a[name] }

func (a nameFilter) wantsSome(prefix string) bool {
	for name := range a {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return len(a) == 0
}
