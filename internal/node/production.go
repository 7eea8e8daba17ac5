package node

import (
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/replica/archive"
)

// reviewSettings applies the production checklist to the settings in effect.
func reviewSettings(c *Config, server *member.Server) *health.Review {
	s, clients, peers := &c.Server, c.ClientTLS.Options, c.PeerTLS.Options
	var found health.Member
	check := func(fails bool, code health.Code, detail string) {
		if fails {
			found.Observe(health.Observation{Code: code, Detail: detail})
		}
	}
	for _, u := range slices.Concat(c.Clients, c.HTTPClients, c.REST,
		c.ClientTLS.urlsOf(c.ClientListeners)) {
		check(!netutil.IsLocal(u) && !netutil.Secure(u), health.ClientPortOpen, "without TLS at "+
			u.String())
	}
	check(c.ClientTLS.Auto && !clients.HasCertificate(), health.ClientPortOpen,
		"with a self-signed certificate")
	for _, u := range slices.Concat(c.Peers, c.PeerTLS.urlsOf(c.PeerListeners)) {
		check(admitsAnyone(u, peers), health.PeerPortOpen, u.String())
	}
	check(peers.TrustsClientsOf(clients), health.SharedCA, "the CA of the client port")
	if c.UnappliedSecurity != nil {
		details := c.UnappliedSecurity()
		check(len(details) > 0, health.SecurityIgnored, strings.Join(details, "; "))
	}
	check(c.hasNewArchiveKeys(), health.SecurityIgnored,
		"the new keys in the file of archive-key require a restart")
	check(server.Auth.Unguarded().Basic, health.AuthLenient, "")
	check(c.AllowOpenClusters, health.OpenAllowed, "")
	check(s.Archive == nil, health.BackupMissing, "")
	check(s.Archive != nil && !archive.IsEncrypted(s.Archive.Store), health.BackupUnencrypted, "")
	check(s.Tuning.CompactionPeriod == 0 && s.Tuning.CompactionRevisions == 0, health.NoCompaction,
		"")
	budgetBytes := server.Admission.Limits().TotalBytes
	check(budgetBytes == 0, health.NoMemoryBudget, "")
	check(!server.Space.Active(), health.NoAutopilot, "")

	r := &health.Review{Observed: found.Observed, Accepted: c.revocations.Accepted()}
	r.Accepted.ArchiveKeys = archiveKeys(s.Archive)
	r.Settings = make(map[string]string)
	if budgetBytes != 0 {
		r.Settings["memory-budget"] = budget.FormatSize(budgetBytes)
	}
	// While a member that has missed a key rotation leads, every member can read the backup.
	if keys := r.Accepted.ArchiveKeys; len(keys) > 0 {
		r.Settings["archive-key"] = digest(keys)
	}
	return r
}

// hasNewArchiveKeys reports whether a restart would encrypt the backup for other keys.
func (c *Config) hasNewArchiveKeys() bool {
	current := archiveKeys(c.Server.Archive)
	if len(current) == 0 || c.Reload == nil {
		return false
	}
	next, err := c.Reload()
	if next == nil || err != nil { // the startup checks report the error
		return false
	}
	return !slices.Equal(current, archiveKeys(next.Server.Archive))
}

// archiveKeys returns health.Accepted.ArchiveKeys, sorted.
func archiveKeys(a *archive.Config) (fingerprints []string) {
	if a == nil {
		return nil
	}
	for _, key := range archive.PublicKeys(a.Store) {
		fingerprints = append(fingerprints, health.Fingerprint([]byte(key)))
	}
	slices.Sort(fingerprints)
	return fingerprints
}
