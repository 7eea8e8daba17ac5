package store

import (
	"fmt"
	"strings"
)

// The cluster version also records the release of an older etcd that the cluster imitates. Its
// patch number is then not 0, which pins the version, and clients see only the minor version:
//
//	3.7.0     the current etcd
//	3.5.21    etcd 3.5.21, which this cluster replaced in a migration
//	3.5.1021  etcd 3.5.21, adopted by a new or restored cluster
//
// A cluster with an adopted release serves fewer requests without credentials than a migrated one.
// Kvorum 0.6.0 reads an adopted release as a late patch release, which serves none.

// adoptedPatchOffset is added to the patch number of an adopted release.
const adoptedPatchOffset = 1000

// imitatesNoRelease is the first cluster version of a cluster that must keep the rules of the
// current etcd. It is the lowest version that counts as chosen, so any release can raise it.
var imitatesNoRelease = Version{Major: 3}

// ParseOlderEtcd parses a release of an etcd that a cluster can imitate, such as "3.5.21".
func ParseOlderEtcd(text string) (Version, error) {
	v, err := ParseVersion(strings.TrimPrefix(text, "v"))
	if err != nil {
		return Version{}, err
	}
	if !v.IsOlderEtcd() || v.Patch >= adoptedPatchOffset {
		return Version{}, fmt.Errorf("%s is not a release of etcd 3.4, 3.5 or 3.6", text)
	}
	return v, nil
}

// IsOlderEtcd reports whether v is a version of etcd 3.4, 3.5 or 3.6.
func (v Version) IsOlderEtcd() bool { return v.Major == 3 && v.Minor >= 4 && v.Minor < 7 }

// IsPinned reports whether the cluster version v records a release of etcd.
func (v Version) IsPinned() bool { return v.Patch != 0 }

// IsAdopted reports whether the cluster version v was pinned without a migration.
func (v Version) IsAdopted() bool { return v.Patch >= adoptedPatchOffset }

// Release returns the release of etcd that the cluster version v records.
func (v Version) Release() Version {
	if v.IsAdopted() {
		v.Patch -= adoptedPatchOffset
	}
	return v
}

// Adopted returns the cluster version of a new or restored cluster that imitates the release v.
func (v Version) Adopted() Version {
	v.Patch = v.Release().Patch + adoptedPatchOffset
	return v
}

// afterRestore returns the first version of a cluster that is restored from one with version v. The
// zero Version leaves the choice to its operator.
func (v Version) afterRestore(hasAuth bool) Version {
	wasCurrentEtcd := v.Major != 0 && !v.IsOlderEtcd()
	switch {
	case v.IsPinned():
		return v.Adopted()
	case hasAuth && wasCurrentEtcd:
		// The source required credentials for every request, and a leftover --etcd-version must
		// not change that.
		return imitatesNoRelease
	default:
		return Version{}
	}
}

// ImitateNoRelease records that the imported cluster had the rules of the current etcd.
func (i *Import) ImitateNoRelease() error {
	return i.batch.Set([]byte(metaClusterVersion), []byte(imitatesNoRelease.String()))
}

// AdoptEtcdRelease makes the cluster imitate a release that ParseOlderEtcd has returned.
func (i *Import) AdoptEtcdRelease(release Version) error {
	return i.batch.Set([]byte(metaClusterVersion), []byte(release.Adopted().String()))
}
