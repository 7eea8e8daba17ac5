package local

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/kvorum/kvorum/internal/kv/store"
)

// Fingerprint distinguishes clusters. The cluster ID is not enough, because it is derived from
// flags: all clusters that were started with the defaults share one, and so may a cluster and its
// restored copy. A Fingerprint has one random value for each member's data directory. It is not
// secret.
type Fingerprint []string

// Matches reports whether two fingerprints are of the same cluster, that is, whether they have a
// member in common. Members come and go, so equality would be too strict.
func (f Fingerprint) Matches(other Fingerprint) bool {
	return slices.ContainsFunc(f, func(member string) bool {
		return slices.Contains(other, member)
	})
}

// ClusterFingerprint returns the fingerprint of the cluster as this member knows it.
func (l *Member) ClusterFingerprint() Fingerprint {
	table := l.cfg.Store.MemberTable()
	f := Fingerprint{diskFingerprint(table, l.Disk())}
	for _, m := range table.Rows {
		if m.Disk != "" && m.Disk != l.Disk() {
			f = append(f, diskFingerprint(table, m.Disk))
		}
	}
	return f
}

// diskFingerprint returns the fingerprint value of one data directory. It includes the lineage ID,
// because --force-new-cluster creates a separate cluster from an existing data directory.
func diskFingerprint(table store.MemberTable, disk string) string {
	sum := sha256.Sum256([]byte(table.Lineage + "/" + disk))
	return hex.EncodeToString(sum[:8])
}
