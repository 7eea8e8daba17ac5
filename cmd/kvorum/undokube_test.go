package main

import (
	"fmt"
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/kubetest"
)

// putObject writes a single key on a connection of its own, as an API server does.
func putObject(t *testing.T, s *served, key, value string) {
	t.Helper()
	if r := runLine(t, value, "put", key, "-", "--endpoints="+s.client); r.status != 0 {
		t.Fatal(r)
	}
}

func putPod(t *testing.T, s *served, name, uid string) {
	t.Helper()
	putObject(t, s, "/registry/pods/shop/"+name, kubetest.Protobuf("Pod", "shop", name, uid))
}

func TestUndoRejectsTheWritesOfKubernetes(t *testing.T) {
	s := startServed(t, "http")
	at := []string{"--endpoints=" + s.client}
	putPod(t, s, "a", "1")
	putPod(t, s, "a", "2")
	putObject(t, s, "/k/namespaces/kube-system",
		kubetest.Protobuf("Namespace", "", "kube-system", "1"))
	putObject(t, s, "/k/secrets/shop/db", "k8s:enc:aesgcm:v1:one:\x01")
	putObject(t, s, "/k/example.com/widgets/w",
		kubetest.JSON("example.com/v1", "Widget", "", "w", ""))
	mustRun(t, at, "del /k/secrets/shop/db", "del /k/example.com/widgets/w") // revisions 7 and 8
	for line, want := range map[string]string{
		"/registry/ --to 2 --yes":     "revert pods a --to 2 -n shop",
		"/registry/ --to 2 --dry-run": "revert pods a --to 2 -n shop",
		"--revert 3 --yes":            "revert pods a --to 2 -n shop",
		"/registry/ --to 1 --yes":     "history -n shop --since 1",
		"--revert 7 --yes":            "undelete secrets/db -n shop --etcd-prefix=/k",
		"--revert 8 --yes":            "undelete widgets.example.com/w --etcd-prefix=/k",
	} {
		expectOutput(t, s, "undo "+line, exitFailure, fmt.Sprintf(
			"run:\n  kubectl kvorum %s --etcd-servers=%s\nkvorum: nothing was written",
			want, s.client))
	}
	expectOutput(t, s, "get --prefix / -o json", 0, `"revision": ?8\b`)

	// The history cannot tell these from the writes of an API server, so no undo is suggested.
	expectOutput(t, s, "del --prefix /registry/pods/", 0,
		"^1\n[^\n]*run:\n  kubectl kvorum undelete pods/a -n shop [^\n]*\n$")

	// Other applications may use the same prefix, and the same layout.
	const pool = "/calico/v3/projectcalico.org/ippools/p"
	putObject(t, s, pool, kubetest.JSON("projectcalico.org/v3", "IPPool", "", "p", ""))
	mustRun(t, at, "put /registry/apps/web up", "del /registry/apps/web", "del "+pool)
	expectOutput(t, s, "undo --all --to 11 --yes", 0, "2 created")
}

func TestUndoRepairsDirectChangesOfKubernetesObjects(t *testing.T) {
	s := startServed(t, "http")
	at := "--endpoints=" + s.client
	putObject(t, s, "/registry/namespaces/kube-system",
		kubetest.Protobuf("Namespace", "", "kube-system", "1"))
	for _, name := range []string{"a", "b", "c"} {
		putPod(t, s, name, "1")
	}
	deleted := expect(t, 0, []string{"del", "/registry/", "--prefix", at}) // revision 6
	expectOutput(t, s, "undo /registry/ --to 5 --dry-run", 0, "(?s)4 to create.*Stop kube-contr")
	expectOutput(t, s, "undo /registry/pods/shop/a --revert 6 --dry-run", 0, "1 to create")

	// A running API server creates some objects again. The return to a moment would replace those.
	putPod(t, s, "c", "2")
	rejected := expect(t, exitFailure, []string{"undo", "/registry/", "--to=5", "--yes", at},
		"kvorum undo /registry/ --revert 6 ")
	expect(t, exitFailure, printedCommand(t, rejected, "--yes"), "3 created", "Skipping 1 key")
	expect(t, exitFailure, printedCommand(t, deleted, "--yes"), "3 keys up to date")

	// The last transaction of this import has a single key.
	prune := []string{
		"subtree", "import", "-", "--prefix=/registry/pods/", "--prune", "--max-txn-ops=2", at,
	}
	if r := runLine(t, "{}", prune...); r.status != exitUsage {
		t.Fatalf("an import without --yes: %v", r)
	}
	pruned := runLine(t, "{}", append(prune, "--yes")...)
	expect(t, 0, printedCommand(t, pruned, "--yes"), "3 created")

	// No API server writes such a value.
	mustRun(t, []string{at}, "put /registry/pods/shop/a garbage")
	expectOutput(t, s, "undo --revert 12 --yes", 0, "1 updated")

	expectOutput(t, s, "subtree rename /registry/pods/ /old/pods/", exitUsage, "Kubernetes objects")
	expectOutput(t, s, "subtree copy /registry/ /unused/", 0, "4 created")
}

// Such a user may not check whether an API server uses the prefix of a manifest.
func TestRestrictedUserUndoesItsManifests(t *testing.T) {
	s := startServed(t, "http", "--bcrypt-cost=4")
	at := []string{"--endpoints=" + s.client}
	const prefix = "/calico/projectcalico.org/"
	putObject(t, s, prefix+"ippools/p",
		kubetest.JSON("projectcalico.org/v3", "IPPool", "", "p", ""))
	mustRun(t, at, "del "+prefix+"ippools/p")
	addUsers(t, at, "--new-user-password=secret")
	mustRun(t, at, "role grant-permission ra readwrite "+prefix+" --prefix --user=root:rootpw")
	expectOutput(t, s, "undo "+prefix+" --revert 3 --yes --user=alice:secret", 0, "1 created")
}
