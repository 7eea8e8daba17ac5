package main

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/kubernetes/internal/fields"
)

const widgetCRD = `CustomResourceDefinition /widgets.example.com: spec: {scope: Namespaced,
	names: {kind: Widget, shortNames: [wd]}, versions: [{name: v1, served: true}]},
	status: {conditions: [{type: Established, status: "True"}]}`

func newShop(t *testing.T) *fakeCluster {
	c := newFakeCluster(t)
	c.apply("helm", strings.ReplaceAll(widgetCRD, "\t", " "),
		"Namespace /shop: spec: {finalizers: [kubernetes]}",
		"PersistentVolume /disk: spec: {persistentVolumeReclaimPolicy: Retain, "+
			"claimRef: {namespace: shop, name: data}}",
		"PersistentVolumeClaim shop/data: spec: {volumeName: disk}, status: {phase: Bound}",
		"Service shop/web: spec: {clusterIP: 10.0.0.7, clusterIPs: [10.0.0.7], ports: "+
			"[{nodePort: 30080}]}",
		"Widget shop/app: spec: {size: 3}, status: {id: cloud-1}",
		"Secret shop/db < Widget shop/app: data: {password: aHVudGVyMg==}",
		"ServiceAccount shop/app < Widget shop/app",
		"Deployment shop/web < Widget shop/app: spec: {replicas: 2}",
		"ReplicaSet shop/web-1 < Deployment shop/web: spec: {replicas: 2}",
		"Job shop/once: spec: {suspend: false}, status: {succeeded: 1, failed: 0, active: 0, "+
			"ready: 0, terminating: 0, uncountedTerminatedPods: {}}")
	return c
}

func (c *fakeCluster) field(name string, path ...string) string {
	return fmt.Sprint(fields.Lookup(c.objects[refOf(name)].Object, path))
}

// TestUndeleteFromAnyInterruption stops the plugin at each of its writes in turn.
func TestUndeleteFromAnyInterruption(t *testing.T) {
	for _, root := range []string{"Namespace /shop",
		"CustomResourceDefinition /widgets.example.com"} {
		line := "undelete --yes " + refOf(root).String()
		for allowed, isComplete := 0, false; !isComplete; allowed++ {
			c := newShop(t)
			want := c.dump()
			c.delete(refOf(root))
			ctx, stop := context.WithCancel(t.Context())
			c.beforeWrite = func(string) string {
				if len(c.writes) < allowed {
					return ""
				}
				stop()
				return "the client is gone"
			}
			status, _ := c.run(ctx, line)
			isComplete = ctx.Err() == nil
			stop()
			if (status == 0) != isComplete {
				t.Fatalf("%s after %d writes: status %d", root, allowed, status)
			}
			c.mu.Lock()
			c.beforeWrite = nil
			if !isComplete && allowed%2 == 0 {
				c.compacted = int64(len(c.revisions) + 1)
			}
			c.mu.Unlock()
			c.expect(0, line, "!Note:")
			if got := c.dump(); got != want {
				t.Fatalf("%s after %d writes: got\n%s\nwant\n%s", root, allowed, got, want)
			}
		}
	}
}

func TestUndeleteGivesControllersNoReasonToAct(t *testing.T) {
	c := newShop(t)
	c.apply("kube-controller-manager", "Pod shop/web-1-x < ReplicaSet shop/web-1: spec: {}",
		"PersistentVolume /disk: spec: {claimRef: {namespace: shop, name: data, uid: old}}")
	c.delete(refOf("Namespace /shop"))
	c.expect(0, "undelete ns shop --dry-run", "pods 0 0 1 0", "Would restore 9 objects",
		"not retained")
	c.expect(2, "undelete ns shop", "add --yes")
	if len(c.writes) > 0 {
		t.Fatalf("wrote without a confirmation: %v", c.writes)
	}
	c.beforeWrite = func(request string) string {
		if request == "PUT jobs.batch/once -n shop status" &&
			c.field("Job shop/once", "spec", "suspend") != "true" {
			t.Error("the Job could run before its status was restored")
		}
		return ""
	}
	c.expect(0, "undelete ns shop --yes", "Restored 9 objects")
	for _, order := range [][2]string{
		{"PUT persistentvolumes/disk", "POST persistentvolumeclaims/data -n shop"},
		{"POST jobs.batch/once -n shop", "PUT jobs.batch/once -n shop status"},
		{"POST secrets/db -n shop", "POST replicasets.apps/web-1 -n shop"},
		{"POST replicasets.apps/web-1 -n shop", "POST deployments.apps/web -n shop"},
		{"POST deployments.apps/web -n shop", "POST widgets.example.com/app -n shop"},
	} {
		first, second := slices.Index(c.writes, order[0]), slices.Index(c.writes, order[1])
		if first < 0 || second < first {
			t.Errorf("want the order %q in %q", order, c.writes)
		}
	}
	if c.objects[refOf("Pod shop/web-1-x")] != nil {
		t.Error("restored the pod of a controller")
	}
}

func TestUndeleteNamesWhatCannotComeBack(t *testing.T) {
	c := newShop(t)
	c.apply("helm", "Pod shop/done: status: {phase: Succeeded}",
		"ConfigMap shop/cfg: data: {a: old}",
		"ServiceAccount shop/default: imagePullSecrets: [{name: pull}]",
		"Secret shop/early: data: {}")
	c.record(refOf("Secret shop/sealed"), []byte("k8s:enc:aescbc:v1:retired:..."))
	c.delete(refOf("Secret shop/early"))
	c.delete(refOf("Namespace /shop"))
	c.delete(refOf("PersistentVolume /disk"))
	c.apply("argo", "Namespace /shop", "ConfigMap shop/cfg: data: {a: new}",
		"ServiceAccount shop/default",
		"Secret shop/db: data: {password: bmV3}",
		"Deployment shop/web: spec: {replicas: 5}",
		"Service other/heir: spec: {clusterIPs: [10.0.0.7]}")
	c.expect(1, "undelete ns shop --yes", "THE CONTENTS CANNOT COME BACK",
		"new cluster IP, because services/heir -n other has taken 10.0.0.7",
		`secrets/sealed -n shop: it is encrypted with the aescbc key "retired"`,
		"pods/done -n shop: is skipped", "cfg -n shop: a new object has its name and is kept",
		"beginning with secrets/early",
		"secrets/db -n shop: a new object has its name, and differs in data.password",
		"2 objects cannot be restored")
	for want, got := range map[string]string{
		"map[a:new]":                       c.field("ConfigMap shop/cfg", "data"),
		"map[ports:[map[nodePort:30080]]]": c.field("Service shop/web", "spec"),
		"map[volumeName:disk]":             c.field("PersistentVolumeClaim shop/data", "spec"),
		"[map[name:pull]]": c.field("ServiceAccount shop/default",
			"imagePullSecrets"),
		"0": c.field("ReplicaSet shop/web-1", "spec", "replicas"),
	} {
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestUndeleteWaitsForAWebhookAndNoticesALoss(t *testing.T) {
	c := newShop(t)
	c.delete(refOf("Namespace /shop"))
	c.beforeWrite = func(request string) string {
		if request == "POST secrets/db -n shop" && c.objects[refOf("Deployment shop/web")] == nil {
			return "failed calling webhook"
		}
		if request == "POST widgets.example.com/app -n shop" {
			c.delete(refOf("Service shop/web"))
		}
		return ""
	}
	c.expect(1, "undelete ns shop --yes",
		"services/web -n shop: it was restored, but has been deleted again",
		"1 object cannot be restored")
	owner := slices.Index(c.writes, "POST widgets.example.com/app -n shop")
	if owner < slices.Index(c.writes, "POST secrets/db -n shop") {
		t.Errorf("an owner overtook its dependent: %q", c.writes)
	}
}

func TestUndeleteRefusals(t *testing.T) {
	c := newShop(t)
	c.expect(1, "undelete deploy web -n shop --yes", "and it exists", "revert")
	c.expect(1, "undelete deploy wbe -n shop --yes", "found no deletion")
	c.apply("kube-controller-manager", "Pod shop/p < ReplicaSet shop/web-1: spec: {}")
	c.delete(refOf("Pod shop/p"))
	c.expect(0, "undelete pod p -n shop --yes", "is not restored, because controllers")
	c.expect(2, "undelete deploy -n shop --yes", "specify a type and a name")
	c.expect(2, "undelete deploy/ -n shop --yes", "invalid name")
	c.expect(2, "undelete deploy web --namespace= --yes", "--namespace is empty")
	c.delete(refOf("Namespace /shop"))
	c.expect(1, "undelete secret db -n shop --yes",
		"namespaces/shop does not exist: undelete that first")
	c.apply("test", `Namespace /shop: metadata: {deletionTimestamp: "2027-01-01T00:00:00Z"}`)
	c.expect(1, "undelete ns shop --at=12 --yes --timeout=1ns", "still deleting")
	c.objects[identity].SetUID("other")
	c.expect(1, "undelete ns shop --yes", "another Kubernetes cluster")
	if len(c.writes) > 0 {
		t.Errorf("wrote %v", c.writes)
	}
}

func TestUndeleteSavesAVolumeFromTheDeletionInProgress(t *testing.T) {
	c := newShop(t)
	c.apply("csi", "PersistentVolume /disk: spec: {persistentVolumeReclaimPolicy: Delete, "+
		"claimRef: {namespace: shop, name: data}}",
		`Namespace /shop: metadata: {deletionTimestamp: "2027-01-01T00:00:00Z"}`)
	c.expect(0, "undelete ns shop --dry-run", "about to erase 1 volume")
	c.expect(1, "undelete ns shop --yes --timeout=1ns", "disk: now has the reclaim policy Retain")
	got := c.field("PersistentVolume /disk", "spec", "persistentVolumeReclaimPolicy")
	if got != "Retain" {
		t.Errorf("the policy is %s", got)
	}
}

func TestUndeleteHoldsBackAnOperatorWithoutItsClaim(t *testing.T) {
	c := newShop(t)
	c.delete(refOf("Namespace /shop"))
	c.beforeWrite = func(request string) string {
		if request == "POST persistentvolumeclaims/data -n shop" {
			return "failed calling webhook"
		}
		return ""
	}
	c.expect(1, "undelete ns shop --yes --timeout=1ns",
		"widgets.example.com/app -n shop: a webhook has held up")
	if c.objects[refOf("Widget shop/app")] != nil {
		t.Error("the operator could have created an empty claim")
	}
}

func TestUndeleteIgnoresAnEarlierAccident(t *testing.T) {
	c := newShop(t)
	c.delete(refOf("Namespace /shop"))
	c.apply("helm", "Namespace /shop",
		"ServiceAccount shop/app: automountServiceAccountToken: true",
		"Secret shop/token: metadata: {annotations: {kubernetes.io/service-account.name: app}}")
	c.delete(refOf("ServiceAccount shop/app"))
	c.delete(refOf("Secret shop/token"))
	c.expect(0, "undelete ns/shop serviceaccounts/app -n shop --yes --list",
		"restore secrets/token",
		"Restored 2 objects")
}

func TestUndeleteKeepsTheOnlyCopy(t *testing.T) {
	c := newShop(t)
	c.delete(refOf("Namespace /shop"))
	c.expect(2, "undelete ns shop", "The objects are saved")
	c.compacted = int64(len(c.revisions) + 1)
	c.apply("argo", "Namespace /shop")
	c.delete(refOf("Namespace /shop"))
	_, out := c.run(t.Context(), "undelete ns shop --yes")
	advice := regexp.MustCompile(`undelete --plan \S+`).FindString(out)
	if advice == "" {
		t.Fatalf("the earlier plan is not named:\n%s", out)
	}
	c.expect(2, advice+" --yes --etcd-prefix=/other", "specify the --etcd-prefix")
	c.expect(0, advice+" --yes", "Restored 8 objects")
	c.expect(2, advice, "does not exist")
}

func TestUndeleteDoesNotRepeatARepairedAccident(t *testing.T) {
	c := newShop(t)
	c.delete(refOf("Namespace /shop"))
	c.expect(0, "undelete ns shop --yes")
	c.delete(refOf("Service shop/web"))
	c.expect(1, "undelete ns shop --yes", "services/web were deleted after that", "add --at=13")
	c.expect(0, "undelete ns shop --yes --at=13", "Restored 1 object")
}

func TestUndeleteFollowsAClusterScopedOwner(t *testing.T) {
	c := newShop(t)
	c.apply("tenancy", strings.NewReplacer("\t", " ", "Namespaced", "Cluster").Replace(widgetCRD),
		"Widget /tenant: spec: {}", "Namespace /team < Widget /tenant",
		"ConfigMap team/cfg: data: {a: b}", "ConfigMap shop/mirror < Widget /tenant: data: {a: b}")
	want := c.dump()
	c.delete(refOf("Widget /tenant"))
	c.expect(0, "undelete wd tenant --yes", "Restored 4 objects")
	if got := c.dump(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestUndeleteSummarizesEqualNotes(t *testing.T) {
	c := newShop(t)
	for i := range 5 {
		c.apply("helm", fmt.Sprintf("Pod shop/p%d: status: {phase: Failed}", i))
	}
	c.delete(refOf("Namespace /shop"))
	c.expect(0, "undelete ns shop --dry-run", "pods/p2", "!pods/p3", "each of 2 more")
	c.expect(0, "undelete ns shop --dry-run --list", "Note: pods/p4", "!each of")
}
