package upgrade

import (
	"path/filepath"
	"testing"

	"github.com/kvorum/kvorum/lab/harness"
)

// campaignWrites returns the number of writes of a campaign with the client library of v. etcd's
// observers announce the leader after each.
func campaignWrites(t *testing.T, v version) string {
	source := harness.Builder(t).Repo
	if v != currentSource {
		source = harness.ReleaseSource(t, string(v))
	}
	program, err := filepath.Abs(filepath.Join("testdata", "campaign", "main.go"))
	must(t, err)
	s := newSingle(t, v)
	s.StartReady(s.member)
	return harness.RunIn(t, source, "go", "run", program, s.member.Client)
}
