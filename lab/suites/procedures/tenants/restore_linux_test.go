package tenants

import (
	"context"
	"regexp"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/lab/harness"
)

func TestRestoreInPlace(t *testing.T) {
	t.Parallel()
	r := newRoot(t, harness.Config{Size: 1})
	r.start("--archive=" + r.file("archive"))
	r.AwaitMetric("kvorum_feature_level", level.Max)
	at := " --endpoints=" + r.create("a --quota=7MiB")
	r.awaitRestorable("a", "1")
	r.succeeds("put k first"+at, "")
	r.succeeds("put k second"+at, "")
	r.succeeds("user add root:own"+at, "")
	r.succeeds("user grant-role root root"+at, "")
	r.succeeds("auth enable"+at, "")
	plan := r.awaitRestorable("a", "2")

	// A restore that fails leaves the cluster running.
	r.fails("cluster restore a", "specify --at or --rev")
	r.fails("cluster restore a --rev=99", "choose another point")
	r.fails("cluster restore a --rev=2 --revive-revoked-access", "specify --root-password")
	r.succeeds("get k --user=root:own"+at, "second")

	r.EnableAuth("secret")
	r.succeeds("cluster restore a --rev=2 --root-password=next", "restored")
	r.succeeds("get k --user=root:next"+at, "first")
	r.succeeds("cluster status a -o json", "7340032")
	earlier := regexp.MustCompile(`running cluster \((\w+)\)`).FindStringSubmatch(plan)[1]
	r.succeeds("cluster restore "+earlier, "restored")
	r.succeeds("get k --user=root:next"+at, "second") // the latest password

	// A deleted cluster does not return without its authentication either.
	r.succeeds("cluster delete a", "")
	r.fails("cluster restore "+earlier+" --rev=2 --revive-revoked-access",
		"specify --root-password")

	// Nor does it displace the next owner of its name and its port.
	r.succeeds("cluster create a --root-password=new --port="+at[strings.LastIndex(at, ":")+1:], "")
	at += " --user=root:new"
	r.succeeds("put k other"+at, "")
	r.fails("cluster restore "+earlier, "already exists")
	r.succeeds("get k"+at, "other")
}

func TestAuthenticatedRootOpensNoFurtherCluster(t *testing.T) {
	t.Parallel()
	r := newRoot(t, harness.Config{Size: 1})
	r.start("--archive=" + r.file("archive"))
	r.AwaitMetric("kvorum_feature_level", level.Max)
	at := " --endpoints=" + r.create("a")
	r.awaitRestorable("a", "1")
	r.succeeds("put k first"+at, "")
	r.succeeds("put k second"+at, "")
	r.EnableAuth("secret")
	r.awaitRestorable("a", "2")
	r.fails("cluster create b --port="+harness.Port(t), "specify --root-password")
	r.fails("cluster create b --from-archive=a --port="+harness.Port(t), "--root-password")
	r.succeeds("cluster restore a --rev=2", "restored")
	r.succeeds("get k --user="+at, "first")
}

// awaitRestorable waits until the archive of a cluster has a revision, and returns the plan of its
// restore. An archive begins with its first base snapshot, which a new cluster takes while it
// already serves, so a test that restores an early revision first waits for revision 1.
func (r root) awaitRestorable(cluster, revision string) string {
	var plan string
	r.Until("revision "+revision+" is archived", func(context.Context) error {
		var err error
		plan, err = r.kvorum("cluster restore " + cluster + " --dry-run --rev=" + revision)
		return err
	})
	return plan
}
