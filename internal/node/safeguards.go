package node

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/feature/backup"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica/archive"
)

// safeguards returns the value for health.Member.Safeguards. Later releases compare these texts
// with their own, so the format of a value must not change.
func (c *Config) safeguards() map[string]string {
	s, all := &c.Server, make(map[string]string)
	add := func(flag string, set bool, value any) {
		if all[flag] = health.NotSet; set {
			all[flag] = fmt.Sprint(value)
		}
	}
	addSwitch := func(flag string, set bool) { add(flag, set, "set") }
	addList := func(flag string, items []string) {
		add(flag, len(items) > 0, digest(slices.Sorted(slices.Values(items))))
	}

	add("max-request-bytes", true, cmp.Or(s.MaxRequestBytes, member.DefaultMaxRequestBytes))
	add("max-txn-ops", true, cmp.Or(s.MaxTxnOps, member.DefaultMaxTxnOps))
	add("max-leases", s.MaxLeases > 0, s.MaxLeases)
	add("quota-backend-bytes", s.Tuning.QuotaBytes != 0, s.Tuning.QuotaBytes)
	add("auto-compaction-retention", s.Tuning.CompactionPeriod != 0, s.Tuning.CompactionPeriod)
	if n := s.Tuning.CompactionRevisions; n != 0 {
		add("auto-compaction-retention", true, n)
	}
	add("user-rate-limits", len(s.Fairness.Limits) > 0,
		digest(s.Fairness.Limits, s.Fairness.DefaultLimit))

	if s.EtcdVersion != "" { // a member that joins later does not need the flag
		add("etcd-version", true, strings.TrimPrefix(s.EtcdVersion, "v"))
	}
	addSwitch("kubernetes-shares", s.KubernetesShares)
	addSwitch("forbid-open-clusters", c.ForbidOpenClusters)
	addSwitch("strict-auth", s.StrictAuth)
	addSwitch("client-cert-auth", c.ClientTLS.Options.RequiresCertificates())
	addSwitch("peer-client-cert-auth", c.PeerTLS.Options.RequiresCertificates())
	addSwitch("client-crl-file", c.ClientTLS.Options.CRLFile != "")
	addSwitch("peer-crl-file", c.PeerTLS.Options.CRLFile != "")
	addList("client-cert-allowed-cn", c.ClientTLS.Options.AllowedCNs)
	addList("client-cert-allowed-hostname", c.ClientTLS.Options.AllowedHostnames)
	// Each member may list only the other ones.
	addSwitch("peer-cert-allowed-cn", len(c.PeerTLS.Options.AllowedCNs) > 0)
	addSwitch("peer-cert-allowed-hostname", len(c.PeerTLS.Options.AllowedHostnames) > 0)

	if a := s.Audit; a != nil { // health.AuditMissing covers the other case
		addList("audit-log-reads", a.ReadPrefixes)
		add("audit-log-on-failure", a.Reject, "reject")
	}
	if a := s.Archive; a != nil && a.Retention != nil {
		addSwitch("archive-key", archive.IsEncrypted(a.Store))
		add("archive-all-days", true, a.Retention.All.Hours()/24)
		add("archive-daily-days", true, a.Retention.Daily.Hours()/24)
		add("archive-weekly-days", true, a.Retention.Weekly.Hours()/24)
	}
	return all
}

// digest stands in for user names and key prefixes, which a status must not reveal.
func digest(values ...any) string {
	return fmt.Sprintf("a list with hash %.3x", sha256.Sum256(fmt.Append(nil, values...)))
}

// guardedArchive returns Server.Archive with a check of its mount, which logical clusters inherit.
func (c *Config) guardedArchive() *archive.Config {
	if c.Server.Archive == nil {
		return nil
	}
	a, fs, dir := *c.Server.Archive, c.Server.FS, c.Server.DataDir
	a.CheckStore = func() error { return backup.CheckMount(fs, datadir.Home(fs, dir), a.Store) }
	return &a
}
