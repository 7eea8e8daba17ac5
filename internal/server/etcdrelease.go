package server

import (
	"cmp"
	"context"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/migration/etcdapply"
)

// A migration does not upgrade the cluster. One that comes from an etcd before 3.7 keeps that
// release's cluster version, snapshot format and unguarded requests, until the operator sets
// Config.StrictAuth or Config.RaiseClusterVersion.
//
// To replicate the release, the first leader after the cutover pins the cluster version: it sets
// the patch number, which is otherwise always 0. Clients see only the minor version.

func isPinned(v store.Version) bool { return v.Patch != 0 }

// isOlderEtcd reports whether v is the cluster version of an etcd before 3.7.
func isOlderEtcd(v store.Version) bool { return v.Major == 3 && v.Minor >= 4 && v.Minor < 7 }

// keptVersion returns the cluster version, and whether the cluster keeps that older etcd's rules.
// Release 93d1fead completed migrations without a pin. Such a cluster has the current rules, even
// if an unreachable member has kept its version from rising.
func (s *Server) keptVersion() (_ store.Version, kept bool) {
	migrating := s.following() || s.store.AwaitsHashReset() // first: the pin precedes the reset
	cluster, _ := s.store.ClusterVersion()
	return cluster, isOlderEtcd(cluster) && (migrating || isPinned(cluster))
}

// etcdRelease returns the release of the older etcd whose rules the cluster keeps. It returns the
// zero Version if there is none, or if it is unknown.
func (s *Server) etcdRelease() store.Version {
	cluster, kept := s.keptVersion()
	if !kept {
		return store.Version{}
	}
	known := strings.TrimPrefix(s.cfg.EtcdVersion, "v")
	switch {
	case isPinned(cluster):
		known = cmp.Or(known, cluster.String())
	case s.etcd != nil:
		known = cmp.Or(known, s.etcd.core.EtcdVersion())
	default:
		known = cmp.Or(known, s.etcdVersion)
	}
	if v, err := store.ParseVersion(known); err == nil && v.MajorMinor() == cluster.MajorMinor() {
		return v
	}
	return store.Version{}
}

// versionToPin returns the cluster version that must be set before a migration is complete, or the
// zero Version. An unknown release counts as one without unguarded requests.
func (s *Server) versionToPin() store.Version {
	v, _ := s.store.ClusterVersion()
	if !s.store.AwaitsHashReset() || !isOlderEtcd(v) || isPinned(v) {
		return store.Version{}
	}
	v.Patch = uint32(etcdapply.FirstGuardedPatch(int(v.Minor)))
	if release := s.etcdRelease(); release != (store.Version{}) {
		v = release
	}
	v.Patch = max(v.Patch, 1)
	return v
}

// snapshotVersions returns the cluster version and the storage version of a snapshot. The etcd
// that the cluster comes from must be able to restore it.
func (s *Server) snapshotVersions() (cluster, storage string) {
	v, decided := s.store.ClusterVersion()
	migrating := decided && (s.following() || isOlderEtcd(v) && s.store.AwaitsHashReset())
	switch minor := v.MajorMinor().String(); {
	case !migrating && !isPinned(v):
		return s.supportedVersion().MajorMinor().String(), storageVersion
	case v.Minor < 6:
		return minor, "" // etcd 3.5 has no storage version
	default:
		return minor, minor
	}
}

// unguarded returns the requests that this member serves without credentials.
func (s *Server) unguarded() etcdapply.Unguarded {
	if s.cfg.StrictAuth || s.cfg.RaiseClusterVersion {
		return etcdapply.Unguarded{}
	}
	if release := s.etcdRelease(); release != (store.Version{}) {
		return etcdapply.UnguardedIn(release.String())
	}
	return etcdapply.Unguarded{}
}

// requireUserUnless accepts any authenticated user, or any caller if the request is unguarded.
func (s *Server) requireUserUnless(ctx context.Context, unguarded bool) error {
	if unguarded {
		return nil
	}
	return s.authorizer.RequireUser(ctx)
}

// isUnguardedWrite implements access.Config.Unguarded. A revoke is unguarded only until the
// cutover, because only etcd's rules can check at apply time that the lease still has no keys.
func (s *Server) isUnguardedWrite(req proto.Message) bool {
	r := command.Of(req)
	return s.unguarded().Basic && (r.Compaction != nil || r.Alarm != nil || r.LeaseGrant != nil ||
		r.LeaseRevoke != nil && s.following() && len(s.store.AttachedKeys(r.LeaseRevoke.ID)) == 0)
}

// logAuthRules warns if the rules for authentication differ from etcd 3.7's, or may differ from
// those of the etcd that was replaced.
func (s *Server) logAuthRules() {
	_, kept := s.keptVersion()
	switch release := s.etcdRelease(); {
	case !s.AuthEnabled() || s.cfg.StrictAuth || s.cfg.RaiseClusterVersion:
	case s.unguarded().Basic:
		s.cfg.Logger.Warn("serving lease, member list, alarm and compaction requests without "+
			"credentials, as the replaced etcd does; set --strict-auth once all clients "+
			"authenticate them", "etcd-version", release.String())
	case s.migrated && kept && s.cfg.EtcdVersion == "" && s.etcdVersion == "" &&
		(s.etcd == nil || s.etcd.core.EtcdVersion() == ""):
		s.cfg.Logger.Warn("etcd's patch release is unknown, so all requests require credentials; " +
			"if clients depend on the rules of an etcd before 3.5.28 or 3.6.9, set --etcd-version")
	}
}
