package etcdapply

import (
	"fmt"
	"strings"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

// guardsRequests is the fix that made etcd require credentials for all requests (CVE-2026-33413).
var guardsRequests = fix{28, 9, 0}

// guardsRequestsIn34 is the first patch release of etcd 3.4 with that fix.
const guardsRequestsIn34 = 42

// parseRelease parses a version such as "3.5.21" or "v3.6.0-rc.1".
func parseRelease(version string) (r release, ok bool) {
	_, err := fmt.Sscanf(strings.TrimPrefix(version, "v"), "3.%d.%d", &r.minor, &r.patch)
	return r, err == nil
}

// MinorOf returns the minor number of a release of etcd 3, or 0 for any other version.
func MinorOf(version string) int {
	r, _ := parseRelease(version)
	return r.minor
}

// CheckRelease returns an error, with the remedy, unless Kvorum can be a member of one cluster with
// the given release of etcd.
func CheckRelease(version string) error {
	const newestMinor = oldestMinor + len(fix{}) - 1
	switch r, ok := parseRelease(version); {
	case !ok || r.minor > newestMinor:
		return fmt.Errorf("etcd %s, and the newest supported version is 3.%d: upgrade Kvorum",
			version, newestMinor)
	case !r.has(validatesPermissions):
		return fmt.Errorf("etcd %s: upgrade it to %s or later first, or stop all members for an "+
			"offline migration", version, release{oldestMinor, validatesPermissions[0]})
	}
	return nil
}

// PredatesFollowing reports whether a release or a cluster version is older than 3.5. Such members
// panic on the entries that a Kvorum member proposes. 3.0 is the version of any new cluster.
func PredatesFollowing(version string) bool {
	r, ok := parseRelease(version)
	return ok && r.minor > 0 && r.minor < oldestMinor
}

// UnguardedIn returns the unguarded requests of a release. There are none if it is unknown.
func UnguardedIn(version string) auth.Unguarded {
	r, ok := parseRelease(version)
	if !ok || r.patch >= FirstGuardedPatch(r.minor) {
		return auth.Unguarded{}
	}
	return auth.Unguarded{Basic: true, Maintenance: r.minor <= oldestMinor, Disruptive: true}
}

// FirstGuardedPatch returns the first patch release of etcd 3.minor without unguarded requests.
func FirstGuardedPatch(minor int) int {
	if minor == 4 {
		return guardsRequestsIn34
	}
	if i := minor - oldestMinor; i >= 0 && i < len(fix{}) {
		return guardsRequests[i]
	}
	return 0
}
