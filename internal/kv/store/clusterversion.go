package store

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"go.etcd.io/etcd/api/v3/membershippb"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Version is an etcd API version, supported either by one member or by all members of a cluster.
// The zero value means unknown. For the patch number of a cluster version, see etcdrelease.go.
type Version struct{ Major, Minor, Patch uint32 }

// ErrVersionDecrease is returned for a request to set a cluster version below the current one.
var ErrVersionDecrease = errors.New("cluster version cannot be decreased")

// metaClusterVersion is the key of the cluster version, which is stored as text. The key is absent
// until the version is decided.
const metaClusterVersion = "mclusterversion"

// maxVersionBytes is the maximum length of a version string.
const maxVersionBytes = 64

// ParseVersion parses MAJOR.MINOR.PATCH. It accepts only the canonical form, so that each version
// has exactly one representation.
func ParseVersion(text string) (Version, error) {
	parts := strings.Split(text, ".")
	var n [3]uint32
	if len(parts) != len(n) || len(text) > maxVersionBytes {
		return Version{}, fmt.Errorf("invalid version %q: expected MAJOR.MINOR.PATCH", text)
	}
	for i, p := range parts {
		number, err := strconv.ParseUint(p, 10, 32)
		isCanonical := err == nil && strconv.FormatUint(number, 10) == p // no leading zeros
		if !isCanonical {
			return Version{}, fmt.Errorf("invalid version %q: expected MAJOR.MINOR.PATCH", text)
		}
		n[i] = uint32(number)
	}
	return Version{n[0], n[1], n[2]}, nil
}

func (v Version) String() string { return fmt.Sprintf("%d.%d.%d", v.Major, v.Minor, v.Patch) }

// Compare returns -1, 0 or +1 if v is lower than, equal to or higher than o.
func (v Version) Compare(o Version) int {
	return cmp.Or(cmp.Compare(v.Major, o.Major), cmp.Compare(v.Minor, o.Minor),
		cmp.Compare(v.Patch, o.Patch))
}

// MajorMinor returns v with a patch number of 0, which is the form in which etcd reports a cluster
// version.
func (v Version) MajorMinor() Version { return Version{Major: v.Major, Minor: v.Minor} }

// clusterVersionRow holds the cluster version.
type clusterVersionRow struct{ cell[Version] }

// raise executes a request to raise the cluster version. A request from etcd's log can also lower
// it, which is part of a downgrade of etcd.
func (r *clusterVersionRow) raise(req *membershippb.ClusterVersionSetRequest, replayed bool) error {
	v, err := ParseVersion(req.Ver)
	if err != nil || v == (Version{}) {
		return ErrInvalidRequest
	}
	current := r.load()
	if v.Compare(current) < 0 && !replayed {
		return ErrVersionDecrease
	}
	if v != current {
		r.set(v)
	}
	return nil
}

func (r *clusterVersionRow) write(b pebbledb.Batch) error {
	return b.Set([]byte(metaClusterVersion), []byte(r.load().String()))
}

func (r *clusterVersionRow) read(db pebbledb.Reader) error {
	r.value = new(Version)
	text, found, err := readRecord(db, metaClusterVersion, "cluster version")
	if err != nil || !found {
		return err
	}
	v, err := ParseVersion(string(text))
	if err != nil || v == (Version{}) {
		return fmt.Errorf("%w: invalid cluster version %q", ErrDamaged, text)
	}
	r.value = &v
	return nil
}

// ClusterVersion returns the version that all members support, and whether it has been decided.
func (r *metadataReader) ClusterVersion() (Version, bool) {
	g := r.db.acquire()
	defer r.db.release(g)
	v := g.tables().version.load()
	return v, v != Version{}
}
