package etcdapply

import (
	"fmt"
	"strings"
)

// release identifies an etcd 3 release.
type release struct{ minor, patch int }

func (r release) String() string { return fmt.Sprintf("3.%d.%d", r.minor, r.patch) }

// fix holds the first patch release of etcd 3.5, 3.6 and 3.7 that has a change in behavior.
type fix [3]int

const oldestMinor = 5

var (
	// validatesPermissions is the fix that made etcd reject a permission whose key range is empty.
	validatesPermissions = fix{8, 0, 0}
	// authorizesNestedTxns is the fix that made etcd check permissions inside nested transactions.
	authorizesNestedTxns = fix{28, 9, 0}
	// authorizesTxnPuts is the fix that made etcd authorize the lease and prev_kv of a put inside a
	// transaction.
	authorizesTxnPuts = fix{30, 11, 0}
	// countsNestedPuts is the fix that made etcd reject a put in a nested transaction during a
	// NOSPACE alarm.
	countsNestedPuts = fix{33, 14, 1}
	// authorizesDuringAlarms is the fix that made etcd check permissions even after an alarm was
	// raised.
	authorizesDuringAlarms = fix{36, 0, 0}
	// keepsLearnerFlag is the fix that made etcd keep the learner flag of an updated member.
	keepsLearnerFlag = fix{31, 12, 0}
)

func (r release) has(f fix) bool {
	return r.minor >= oldestMinor && r.patch >= f[r.minor-oldestMinor]
}

// UpdateClearsLearnerFlag reports whether etcd lists a learner as a voter after an update of its
// peer URLs. The error wraps ErrAmbiguous if that depends on an unknown patch release.
func UpdateClearsLearnerFlag(opts Options) (bool, error) {
	all, err := candidates(opts.ClusterVersion, opts.Version)
	if err != nil {
		return false, err
	}
	oldest, newest := all[0], all[len(all)-1]
	if oldest.has(keepsLearnerFlag) != newest.has(keepsLearnerFlag) {
		return false, fmt.Errorf("%w: etcd %s clears the learner flag of an updated member, and "+
			"etcd %s keeps it", ErrAmbiguous, oldest, newest)
	}
	return !oldest.has(keepsLearnerFlag), nil
}

// candidates returns the releases that may have written a log, oldest first: the exact one if
// it is given, or else one for each distinct behavior within the cluster version. Releases
// before 3.5.8 are considered only if they are given.
func candidates(clusterVersion, exact string) ([]release, error) {
	var r release
	if exact != "" {
		text := strings.TrimPrefix(exact, "v")
		_, err := fmt.Sscanf(text, "3.%d.%d", &r.minor, &r.patch)
		if err != nil || r.String() != text || r.minor < oldestMinor-1 || r.patch < 0 ||
			r.minor >= oldestMinor+len(fix{}) {
			return nil, fmt.Errorf("%q is not a supported etcd version: specify the version that "+
				"\"etcd --version\" prints, such as 3.5.21", exact)
		}
		return []release{r}, nil
	}
	_, err := fmt.Sscanf(clusterVersion, "3.%d", &r.minor)
	var all []release
	for i := range len(fix{}) {
		minor := oldestMinor + i
		if err == nil && minor != max(r.minor, oldestMinor) {
			continue
		}
		for _, f := range []fix{
			validatesPermissions, authorizesNestedTxns, authorizesTxnPuts, countsNestedPuts,
			authorizesDuringAlarms,
		} {
			if next := (release{minor, f[i]}); len(all) == 0 || all[len(all)-1].minor < minor ||
				all[len(all)-1].patch < next.patch {
				all = append(all, next)
			}
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("etcd %s is not supported: upgrade Kvorum", clusterVersion)
	}
	return all, nil
}
