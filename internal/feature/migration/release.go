package migration

import (
	"cmp"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/feature/migration/etcdapply"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
)

// A cluster imitates an etcd before 3.7 if it was migrated from that etcd, was bootstrapped with
// Config.EtcdVersion, or was restored from a backup of such a cluster. It keeps that release's
// cluster version, JSON errors, snapshot format and unguarded requests, until the operator sets
// Config.StrictAuth or Config.RaiseClusterVersion.
//
// To replicate the release, the first leader, or the first after the cutover, pins the cluster
// version; see store.Version.IsPinned.

// Keeps reports whether the cluster must stay at version v.
func (m *Migrator) Keeps(v store.Version) bool {
	return v.IsPinned() && (!m.cfg.RaiseClusterVersion || m.cfg.HoldUpgrade)
}

// keptVersion returns the cluster version, and whether the cluster keeps that older etcd's rules.
// Release 93d1fead completed migrations without a pin. Such a cluster has the current rules, even
// if an unreachable member has kept its version from rising.
func (m *Migrator) keptVersion() (_ store.Version, kept bool) {
	// Read this first, because the pin precedes the reset.
	migrating := m.following() || m.store.AwaitsHashReset()
	cluster, _ := m.store.ClusterVersion()
	return cluster, cluster.IsOlderEtcd() && (migrating || cluster.IsPinned())
}

// etcdRelease returns the release of the older etcd whose rules the cluster keeps. It returns the
// zero Version if there is none, or if it is unknown.
func (m *Migrator) etcdRelease() store.Version {
	cluster, kept := m.keptVersion()
	if !kept {
		return store.Version{}
	}
	known := strings.TrimPrefix(m.cfg.EtcdVersion, "v")
	switch {
	case cluster.IsPinned():
		known = cmp.Or(known, cluster.Release().String())
	case m.etcd != nil:
		known = cmp.Or(known, m.etcd.core.EtcdVersion())
	default:
		known = cmp.Or(known, m.member.Identity.Etcd.Version)
	}
	v, err := store.ParseVersion(known)
	if err != nil || v.MajorMinor() != cluster.MajorMinor() {
		return store.Version{}
	}
	if cluster.IsAdopted() { // a leftover setting must not undo the strict rules of a snapshot
		v.Patch = max(v.Patch, cluster.Release().Patch)
	}
	return v
}

// VersionToPin returns the cluster version that a new cluster has chosen, or that must be set
// before a migration is complete, or the zero Version. An unknown release counts as one without
// unguarded requests.
func (m *Migrator) VersionToPin() store.Version {
	v, decided := m.store.ClusterVersion()
	if !decided && !m.following() && !m.store.AwaitsHashReset() {
		return m.chosenVersion()
	}
	if !m.store.AwaitsHashReset() || !v.IsOlderEtcd() || v.IsPinned() {
		return store.Version{}
	}
	v.Patch = uint32(etcdapply.FirstGuardedPatch(int(v.Minor)))
	if release := m.etcdRelease(); release != (store.Version{}) {
		v = release
	}
	v.Patch = max(v.Patch, 1)
	return v
}

// chosenVersion returns the version of a new cluster that Config.EtcdVersion selects, or the zero
// Version. LogEtcdRelease reports a value that selects none.
func (m *Migrator) chosenVersion() store.Version {
	release, err := store.ParseOlderEtcd(m.cfg.EtcdVersion)
	if err != nil || m.cfg.RaiseClusterVersion {
		return store.Version{}
	}
	return release.Adopted()
}

// SnapshotRelease returns the older etcd that a cluster restored from this member's snapshot must
// imitate, or "". The restored cluster serves no request without credentials that this member
// guards, even if it is started without Config.StrictAuth.
func (m *Migrator) SnapshotRelease() string {
	cluster, kept := m.keptVersion()
	if !kept {
		return ""
	}
	if m.Unguarded().Basic {
		return m.etcdRelease().String()
	}
	firstGuarded := uint32(etcdapply.FirstGuardedPatch(int(cluster.Minor)))
	cluster.Patch = max(cluster.Release().Patch, firstGuarded)
	return cluster.String()
}

// SnapshotVersions returns the cluster version and the storage version of a snapshot. The etcd
// that the cluster comes from must be able to restore it. ok is false if the snapshot has this
// release's own versions.
func (m *Migrator) SnapshotVersions() (cluster, storage string, ok bool) {
	v, decided := m.store.ClusterVersion()
	migrating := decided && (m.following() || v.IsOlderEtcd() && m.store.AwaitsHashReset())
	switch minor := v.MajorMinor().String(); {
	case !migrating && !v.IsPinned():
		return "", "", false
	case v.Minor < 6:
		return minor, "", true // etcd 3.5 has no storage version
	default:
		return minor, minor, true
	}
}

// Unguarded returns the requests that this member serves without credentials.
func (m *Migrator) Unguarded() auth.Unguarded {
	if m.cfg.StrictAuth || m.cfg.RaiseClusterVersion {
		return auth.Unguarded{}
	}
	release := m.etcdRelease()
	if release == (store.Version{}) {
		return auth.Unguarded{}
	}
	unguarded := etcdapply.UnguardedIn(release.String())
	// Until the cutover, a client must get the same response from every member, and etcd's members
	// serve those requests anyway. Afterward, no anonymous caller compacts or raises an alarm.
	unguarded.Disruptive = unguarded.Disruptive && m.following()
	return unguarded
}

// IsUnguardedWrite implements access.Config.Unguarded.
func (m *Migrator) IsUnguardedWrite(req proto.Message) bool {
	r := command.Of(req)
	switch {
	case !m.Unguarded().Disruptive:
		return false
	case r.LeaseRevoke != nil:
		return len(m.store.AttachedKeys(r.LeaseRevoke.ID)) == 0
	}
	return r.Compaction != nil || r.Alarm != nil || r.LeaseGrant != nil
}

// LogEtcdRelease warns if Config.EtcdVersion has no effect, and if the rules for authentication
// differ from etcd 3.7's, or may differ from those of the etcd that was replaced.
func (m *Migrator) LogEtcdRelease() {
	cluster, kept := m.keptVersion()
	if m.ignoresEtcdVersion(cluster) {
		m.cfg.Logger.Warn("--etcd-version does not select the cluster version: "+
			"it takes a release such as 3.5.21, and must be set on all members when the cluster "+
			"is bootstrapped or restored", "etcd-version", m.cfg.EtcdVersion,
			"cluster-version", cluster.MajorMinor().String())
	}
	switch release := m.etcdRelease(); {
	case !m.local.AuthEnabled() || m.cfg.StrictAuth || m.cfg.RaiseClusterVersion:
	case m.Unguarded().Disruptive:
		m.cfg.Logger.Warn("serving lease, member list, alarm and compaction requests without "+
			"credentials, as the replaced etcd does; from the cutover, only lease renewals and "+
			"the lists of members and alarms need none", "etcd-version", release.String())
	case m.Unguarded().Basic:
		m.cfg.Logger.Warn("serving lease renewals and the member list without credentials, as "+
			"the imitated etcd does; set --strict-auth once all clients authenticate them",
			"etcd-version", release.String())
	case m.migrated && kept && m.cfg.EtcdVersion == "" && m.member.Identity.Etcd.Version == "" &&
		(m.etcd == nil || m.etcd.core.EtcdVersion() == ""):
		m.cfg.Logger.Warn("etcd's patch release is unknown, so all requests require credentials; " +
			"if clients depend on the rules of an etcd before 3.5.28 or 3.6.9, set --etcd-version")
	}
}

// ignoresEtcdVersion reports whether Config.EtcdVersion names another minor version than the
// cluster has, although the operator has not raised the version.
func (m *Migrator) ignoresEtcdVersion(cluster store.Version) bool {
	// A follower can be ready before the leader has decided the version, or raised it from 3.0.
	if m.cfg.EtcdVersion == "" || m.cfg.RaiseClusterVersion || cluster.Minor == 0 {
		return false
	}
	v, err := store.ParseVersion(strings.TrimPrefix(m.cfg.EtcdVersion, "v"))
	return err != nil || v.MajorMinor() != cluster.MajorMinor()
}
