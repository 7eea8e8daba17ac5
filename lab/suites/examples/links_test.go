package examples

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// TestHostProgramsLinkNoServerCode checks that applications of the Raft library, even with backup
// flags, link no S3 client, no web console and none of etcd's API.
func TestHostProgramsLinkNoServerCode(t *testing.T) {
	const module = "github.com/kvorum/kvorum/"
	deps := func(packages ...string) []string {
		out, err := exec.Command("go", append([]string{"list", "-deps"}, packages...)...).Output()
		if err != nil {
			t.Fatalf("go list -deps %v: %v", packages, err)
		}
		return strings.Fields(string(out))
	}
	programs, server := deps("./words", "./jobqueue"), deps("../cmd/kvorum")
	for _, prefix := range []string{
		"go.etcd.io/etcd/", module + "internal/api/etcd", module + "internal/api/console",
		module + "replica/archive/place", "github.com/aws/",
	} {
		matches := func(p string) bool { return strings.HasPrefix(p, prefix) }
		if !slices.ContainsFunc(server, matches) {
			t.Errorf("kvorum itself does not link %s: update this list", prefix)
		}
		if i := slices.IndexFunc(programs, matches); i >= 0 {
			t.Errorf("a program on package host links %s", programs[i])
		}
	}
}
