package kubernetes

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
)

// TestUndoCases runs small accidents on one control plane, each in a namespace of its own.
func TestUndoCases(t *testing.T) {
	u := newUndoPlane(t)
	u.serve(u.archivedKvorum(), 0, u.keyFlag("current", secretKey))
	u.startControllers()
	for _, c := range []struct {
		namespace string
		try       func(u *undoPlane, namespace string)
	}{
		{"client-side-apply", func(u *undoPlane, ns string) { tryBadApply(u, ns, false) }},
		{"server-side-apply", func(u *undoPlane, ns string) { tryBadApply(u, ns, true) }},
		{"dependents", tryDependents},
		{"taken-address", tryTakenAddress},
		{"lost-volume", tryLostVolume},
		{"missing-key", tryMissingKey},
		{"existing-object", tryExistingObject},
	} {
		u.subtest(c.namespace, func(u *undoPlane) {
			u.createNamespace(c.namespace)
			c.try(u, c.namespace)
		})
	}
}

// tryBadApply reverts an apply that changed two objects, created one, and left one as it was.
func tryBadApply(u *undoPlane, ns string, serverSide bool) {
	manifests := func(version int) []string {
		return []string{
			fmt.Sprintf(deploymentManifest, ns, "web", "", version),
			fmt.Sprintf(configManifest, ns, "settings", "", version),
			fmt.Sprintf(configManifest, ns, "constant", "", "constant"),
		}
	}
	apply := func(manifests ...string) string {
		text := "---\n" + strings.Join(manifests, "\n---\n")
		file := u.write(strings.ReplaceAll(text, "\t", " "))
		u.mustKubectl("apply", "-f", file, fmt.Sprint("--server-side=", serverSide))
		return file
	}
	apply(manifests(1)...)
	good := u.settledState()
	policy := fmt.Sprintf(`{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy,
		metadata: {namespace: %s, name: deny}, spec: {podSelector: {}}}`, ns)
	bad := apply(append(manifests(2), policy)...)
	u.settledState()
	u.compact()

	u.runPlugin(0, "revert", "-f", bad, "--yes")
	reverted := u.settledState()
	for key, path := range map[string]string{
		"Deployment " + ns + "/web":     "spec",
		"ConfigMap " + ns + "/settings": "data",
		"ConfigMap " + ns + "/constant": "metadata",
	} {
		if reverted[key] == nil || reverted[key].GetUID() != good[key].GetUID() {
			u.t.Fatalf("%s was deleted", key)
		}
		if got, want := field(reverted[key], path), field(good[key], path); got != want {
			u.t.Errorf("the %s of %s is\n%s, expected\n%s", path, key, got, want)
		}
	}
	if reverted["NetworkPolicy "+ns+"/deny"] != nil {
		u.t.Error("the NetworkPolicy that the apply created still exists")
	}

	// A second run must not revert the revert.
	u.runPlugin(0, "revert", "-f", bad, "--yes")
	u.checkUnchanged(reverted)
	// The revert must not take the fields away from the tool that applies them.
	apply(manifests(3)...)
}

// tryDependents restores one object with the chain of objects that it owned.
func tryDependents(u *undoPlane, ns string) {
	u.createApp(ns, 1)
	original := u.settledState()
	damaged := u.cause("widget", "app-1", "-n", ns)
	u.compact()
	u.runPlugin(0, "undelete", "widget", "app-1", "-n", ns, "--dry-run")
	u.checkUnchanged(damaged)
	u.runPlugin(0, "undelete", "widget/app-1", "-n", ns, "--yes")
	u.settledState()
	u.checkRestored(original, damaged)
}

// tryTakenAddress restores a Service whose address another one has taken. It gets a new address.
func tryTakenAddress(u *undoPlane, ns string) {
	const ports = "ports: [{port: 80}]"
	old := u.create(serviceManifest, ns, "old", ports)
	address := field(old, "spec.clusterIP")
	u.remove(old)
	taker := u.create(serviceManifest, ns, "new", ports+", clusterIP: "+address)

	stdout, stderr := u.runPlugin(0, "undelete", "service", "old", "-n", ns, "--yes")
	u.checkMentions(stdout+stderr, address)
	u.checkSame(taker)
	if got := field(u.get(old), "spec.clusterIP"); got == address || got == "" {
		u.t.Errorf("the restored Service has the address %q, expected a new one", got)
	}
}

// tryLostVolume checks that a claim does not silently get an empty volume in place of its own.
func tryLostVolume(u *undoPlane, ns string) {
	claim := u.createClaim(ns, "data")
	volume := field(claim, "spec.volumeName")
	u.remove(claim)
	u.mustKubectl("delete", "persistentvolume", volume)
	u.createVolume("empty")

	stdout, stderr := u.runPlugin(1, "undelete", "pvc", "data", "-n", ns, "--yes")
	u.checkMentions(stdout+stderr, volume)
	if got := field(u.get(claim), "spec.volumeName"); got != volume {
		u.t.Errorf("the claim names the volume %q, expected %s", got, volume)
	}
	u.remove(claim) // settledState would wait until it is bound
}

// tryMissingKey restores a namespace without the key of its Secret, and then with the key.
func tryMissingKey(u *undoPlane, ns string) {
	secret := u.create(secretManifest, ns, "credentials", "hunter2")
	config := u.create(configManifest, ns, "settings", "", 1)
	u.mustKubectl("delete", "namespace", ns)
	u.compact()

	withKey := u.source
	storage := u.source[0]
	otherKey := base64.StdEncoding.EncodeToString(make([]byte, 32))
	for _, u.source = range [][]string{
		{storage},
		{storage, u.keyFlag("next", otherKey)}, // The Secret's key has been retired.
		{storage, u.keyFlag("current", otherKey)},
	} {
		stdout, stderr := u.runPlugin(1, "undelete", "namespace", ns, "--yes")
		u.checkMentions(stdout+stderr, "credentials")
		u.get(config)
		if u.exists(secret) {
			u.t.Fatal("the Secret was written without its key")
		}
	}
	u.source = withKey
	u.runPlugin(0, "undelete", "namespace", ns, "--yes")
	if got, want := field(u.get(secret), "data"), field(secret, "data"); got != want {
		u.t.Errorf("the Secret has %s, expected %s", got, want)
	}
}

// tryExistingObject restores a namespace that someone has begun to recreate by hand.
func tryExistingObject(u *undoPlane, ns string) {
	u.create(configManifest, ns, "recreated", "", "old")
	lost := u.create(configManifest, ns, "lost", "", "old")
	before := u.revision()
	u.mustKubectl("delete", "namespace", ns)
	namespace := u.createNamespace(ns)
	recreated := u.create(configManifest, ns, "recreated", "", "new")

	u.runPlugin(0, "undelete", "configmap", "recreated", "-n", ns, "--yes")
	u.runPlugin(0, "undelete", "configmap", "recreated", "-n", ns, "--at", before, "--yes")
	u.runPlugin(0, "undelete", "namespace", ns, "--yes")
	u.checkSame(namespace)
	u.checkSame(recreated)
	u.get(lost)
}
