package metrics

import (
	"net/http"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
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
			promhttp.HandlerFor(all, promhttp.HandlerOpts{}).ServeHTTP(w, r)
		}))
}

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
	"etcd_server_stream_failures_", "etcd_debugging_server_watch_send_loop_",
}

// gatherer returns a Gatherer for at least the given names. Only withHealth queries other members.
func (m *Metrics) gatherer(names nameFilter, withHealth bool) prometheus.Gatherer {
	own := prometheus.NewRegistry()
	own.MustRegister(collector(func(out chan<- prometheus.Metric) {
		s := sender{names, out}
		m.work.collect(s)
		m.rpcs.collect(s)
		if slices.ContainsFunc(methodPrefixes, names.wantsSome) {
			m.rpcs.collectMethods(s)
		}
		if member := m.member.Load(); member != nil {
			if member.collect(s); withHealth {
				s.findings(m.health.get(member.member), member.member.Local.Name())
			}
		}
		if clusters := m.clusters.Load(); clusters != nil && names.wantsSome(logicalPrefix) {
			s.logicalMembers((*clusters)())
		}
	}))
	all := prometheus.Gatherers{own, m.registry}
	if m.cfg.Shared {
		return all
	}
	if names.wantsSome("go_") {
		all = append(all, m.goRuntime)
	}
	if names.wantsSome("process_") {
		all = append(all, m.process)
	}
	return all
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

// collector adapts a function to prometheus.Collector.
type collector func(out chan<- prometheus.Metric)

// Describe sends nothing, which makes this an unchecked collector. A test compares its output with
// docs/reference/metrics.md instead.
func (c collector) Describe(chan<- *prometheus.Desc) {}

// Collect calls c.
func (c collector) Collect(out chan<- prometheus.Metric) { c(out) }

// sender emits the metrics that pass the filter. Its labels arguments alternate names and values.
type sender struct {
	nameFilter
	out chan<- prometheus.Metric
}

func (s sender) gauge(name, help string, value float64, labels ...string) {
	s.send(name, help, prometheus.GaugeValue, value, labels)
}

func (s sender) counter(name, help string, value uint64, labels ...string) {
	s.send(name, help, prometheus.CounterValue, float64(value), labels)
}

func (s sender) send(name, help string, kind prometheus.ValueType, value float64, labels []string) {
	if s.wants(name) {
		desc, values := describe(name, help, labels)
		s.out <- prometheus.MustNewConstMetric(desc, kind, value, values...)
	}
}

func describe(name, help string, labels []string) (desc *prometheus.Desc, values []string) {
	var names []string
	for i := 0; i < len(labels); i += 2 {
		names, values = append(names, labels[i]), append(values, labels[i+1])
	}
	return prometheus.NewDesc(name, help, names, nil), values
}
