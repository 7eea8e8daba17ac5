package config

import (
	"math"
	"strconv"
	"strings"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/member/audit"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Limits of the audit log's flags.
const (
	minAuditFileBytes = 4 << 10
	maxAuditFiles     = 1000
)

// everyone stands for all users in --user-rate-limits.
const everyone = "*"

// addFairness converts --fair-scheduling and --user-rate-limits.
func (s *builder) addFairness() error {
	c := admission.Fairness{Disabled: !s.flags.Bool("fair-scheduling")}
	limits := make(map[string]float64)
	for _, item := range s.flags.List("user-rate-limits") {
		i := strings.LastIndexByte(item, '=')
		rate, err := strconv.ParseFloat(strings.TrimSpace(item[i+1:]), 64)
		user := strings.TrimSpace(item[:max(i, 0)])
		if err != nil || user == "" || math.IsInf(rate, 0) || !(rate >= 1 || rate == 0) {
			return usage.Errorf("invalid --user-rate-limits item %q: expected USER=RATE with a "+
				"rate of at least 1 per second, or 0 for no limit, such as alice=500", item)
		}
		if _, seen := limits[user]; seen {
			return usage.Errorf("--user-rate-limits lists %q twice: remove one of the limits", user)
		}
		limits[user] = rate
	}
	if c.DefaultLimit = limits[everyone]; c.DefaultLimit > 0 {
		limits[auth.Root] += 0 // root has no limit unless it is listed
	}
	delete(limits, everyone)
	c.Limits = limits
	s.Server.Fairness = c
	return nil
}

// addOpenClusters converts --forbid-open-clusters. Its default applies only under a root with
// authentication, so that a cluster without any access control works without flags.
func (s *builder) addOpenClusters() {
	const flag = "forbid-open-clusters"
	s.AllowOpenClusters = !s.flags.Bool(flag)
	s.ForbidOpenClusters = s.flags.Bool(flag) && s.flags.Given(flag)
}

// addAudit converts the flags of the audit log. The daemon replaces the path "stdout" with a
// stream.
func (s *builder) addAudit() error {
	f := s.flags
	if f.Text("audit-log") == "" {
		for _, name := range []string{"reads", "max-size", "max-files", "on-failure"} {
			if name = "audit-log-" + name; f.Text(name) != Lookup(name).Default {
				return usage.Errorf("--%s requires --audit-log: specify a file", name)
			}
		}
		return nil
	}
	if f.Text("audit-log") == "stderr" {
		return usage.Errorf("--audit-log stderr is not supported, because the server log uses " +
			"standard error: specify stdout or a file")
	}
	if path := f.Text("audit-log"); strings.HasPrefix(path, "--") {
		return usage.Errorf("--audit-log is followed by the flag %s: specify a file", path)
	}
	size, err := budget.ParseSize(f.Text("audit-log-max-size"))
	if err != nil || size != 0 && size < minAuditFileBytes {
		return usage.Errorf("invalid --audit-log-max-size %q: expected a size of at least 4KiB, "+
			"such as 100MiB, or 0 to disable rotation", f.Text("audit-log-max-size"))
	}
	files := f.Number("audit-log-max-files")
	if files < 1 || files > maxAuditFiles {
		return usage.Errorf("invalid --audit-log-max-files %d: must be between 1 and %d", files,
			maxAuditFiles)
	}
	c := &audit.Config{
		Path: f.Text("audit-log"), MaxFileBytes: size, MaxFiles: int(files),
		Reject: f.Text("audit-log-on-failure") == "reject",
	}
	for _, prefix := range f.List("audit-log-reads") {
		if prefix == "" {
			return usage.Errorf("--audit-log-reads has an empty prefix: remove the extra comma, " +
				"or specify * for all keys")
		}
		c.ReadPrefixes = append(c.ReadPrefixes, strings.TrimSuffix(prefix, "*"))
	}
	s.Server.Audit = c
	return nil
}
