package local

const (
	// APIVersion is the etcd version reported to clients.
	APIVersion = "3.7.5"
	// StorageVersion is the storage version of that etcd.
	StorageVersion = "3.7.0"
	// undecidedVersion and unknownVersion are what etcd reports before the cluster version is set.
	undecidedVersion = "not_decided"
	unknownVersion   = "unknown"
)

// ClusterVersion returns the version that all members support, or "not_decided" until the first
// leader has set it.
func (l *Member) ClusterVersion() string {
	if v, ok := l.cfg.Store.ClusterVersion(); ok {
		return v.MajorMinor().String()
	}
	return undecidedVersion
}

// StorageVersion returns the equivalent etcd storage version, or "unknown" until the cluster
// version is set.
func (l *Member) StorageVersion() string {
	if _, ok := l.cfg.Store.ClusterVersion(); ok {
		return StorageVersion
	}
	return unknownVersion
}

// FeatureLevel returns the cluster's feature level as of this member's applied index.
func (l *Member) FeatureLevel() uint64 { return l.cfg.Store.FeatureLevel() }
