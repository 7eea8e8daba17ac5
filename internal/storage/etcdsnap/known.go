package etcdsnap

import (
	"errors"
	"fmt"
	"slices"
)

// ErrUnsupported is wrapped by errors for data that this version cannot migrate.
var ErrUnsupported = errors.New("unsupported etcd data")

// newestMinor is the minor version of the newest etcd 3 whose formats are known.
const newestMinor = 7

// knownKeys lists the known buckets and, for each bucket with a fixed set of keys, those keys.
var knownKeys = map[string][]string{
	bucketAlarm: nil, bucketAuthRoles: nil, bucketAuthUsers: nil, bucketKey: nil,
	bucketLease: nil, bucketMembers: nil, bucketMembersRemoved: nil,
	bucketAttribution: nil,
	bucketKvorum:      {kvorumFeatures},
	bucketAuth:        {authEnabled, authRevision},
	bucketCluster:     {clusterVersion, clusterDowngrade},
	bucketMeta: {
		metaConsistentIndex, metaTerm, metaConfState, metaFinishedCompact, metaScheduledCompact,
		metaStorageVersion,
	},
}

// CheckVersion returns ErrUnsupported, wrapped, for a cluster or storage version that is newer
// than the known formats. An empty version is accepted.
func CheckVersion(version string) error {
	var minor int
	if _, err := fmt.Sscanf(version, "3.%d", &minor); version == "" ||
		err == nil && minor <= newestMinor {
		return nil
	}
	return fmt.Errorf("%w: it was written by etcd %q, and the newest supported version is 3.%d: "+
		"upgrade Kvorum, or downgrade etcd first", ErrUnsupported, version, newestMinor)
}

// CheckContents returns ErrUnsupported, wrapped, if the database holds anything that the
// other methods of Reader would skip.
func (r *Reader) CheckContents() error {
	head, err1 := r.Head()
	version, err2 := r.ClusterVersion()
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	for _, v := range []string{head.StorageVersion, version} {
		if err := CheckVersion(v); err != nil {
			return err
		}
	}
	var names []string
	err := r.eachBucket(func(name string, _ []byte, _ int64) error {
		names = append(names, name)
		return nil
	})
	for i := 0; i < len(names) && err == nil; i++ {
		keys, known := knownKeys[names[i]]
		if known && keys == nil {
			continue
		}
		err = r.each(names[i], func(key, _ []byte) error {
			if slices.Contains(keys, string(key)) {
				return nil
			}
			return fmt.Errorf("%w: %s has the unknown record %.80q in bucket %.80q, which would "+
				"be lost: keep running the program that wrote it, or copy the keys to a new "+
				"cluster with \"etcdctl make-mirror\"", ErrUnsupported, r.name, key, names[i])
		})
	}
	return err
}
