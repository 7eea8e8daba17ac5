package console

import "github.com/kvorum/kvorum/internal/member/monitor"

const resourcesPath = dataPath + "resources"

// resourceList is the response of resourcesPath.
type resourceList struct {
	// QuotaBytes is 0 if there is no quota.
	QuotaBytes int64              `json:"quota_bytes"`
	Resources  []monitor.Resource `json:"resources"`
}

// resources lists the space of each Kubernetes resource, the largest first.
func (h *handler) resources(*query) (any, error) {
	all, quota := h.member.Monitor.KubernetesResources()
	return resourceList{max(quota, 0), append([]monitor.Resource{}, all...)}, nil
}
