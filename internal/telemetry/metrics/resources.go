package metrics

import "github.com/kvorum/kvorum/internal/member/monitor"

// maxResources limits the Kubernetes resources that have metrics.
const maxResources = 20

// resources sends the space of the largest Kubernetes resources. It leaves out their key prefixes,
// which can name tenants, and therefore adds up the resources that have the same name.
func (s sender) resources(all []monitor.Resource) {
	sums := map[string]monitor.Resource{}
	for _, r := range all[:min(len(all), maxResources)] {
		sum := sums[r.Name]
		sum.Bytes += r.Bytes
		sum.GrowthBytesPerSecond += r.GrowthBytesPerSecond
		sum.Rejected += r.Rejected
		sums[r.Name] = sum
	}
	for name, r := range sums {
		s.gauge("kvorum_kubernetes_resource_bytes",
			"Size of a Kubernetes resource, with its history.", float64(r.Bytes), "resource", name)
		s.gauge("kvorum_kubernetes_resource_growth_bytes_per_second",
			"Recent growth of the current objects of a Kubernetes resource.",
			r.GrowthBytesPerSecond, "resource", name)
		s.counter("kvorum_kubernetes_resource_rejections_total",
			"Number of writes of a Kubernetes resource that were rejected for lack of space.",
			r.Rejected, "resource", name)
	}
}
