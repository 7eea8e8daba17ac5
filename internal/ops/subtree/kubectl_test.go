package subtree

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/kubeobject"
)

func TestKubectlCommands(t *testing.T) {
	of := func(action Action, path, namespace, name string) objectChange {
		r := kubeobject.Resource{KeyPrefix: "/registry/" + path + "/", Path: path}
		o := kubeobject.Object{Resource: r, Namespace: namespace, Name: name}
		o.HasOwner = path == "pods"
		return objectChange{o, action, 7}
	}
	check := func(want string, changes ...objectChange) {
		t.Helper()
		got := strings.Join(newKubernetesError(changes).Commands, "; ")
		got = strings.ReplaceAll(got, "kubectl kvorum ", "")
		if got != want {
			t.Errorf("\n got %s\nwant %s", got, want)
		}
	}
	lease, pod := of(Update, "leases", "kube-system", "l"), of(Create, "pods", "shop", "web-1")
	web := of(Create, "deployments", "shop", "web")
	check("undelete namespace shop", pod, web, lease, of(Create, "namespaces", "", "shop"))
	check("undelete crd widgets.example.com", of(Create, "example.com/widgets", "shop", "w"),
		of(Create, crdsPath, "", "widgets.example.com"))
	check("undelete deployments/web services/web -n shop", pod, web,
		of(Create, "services/specs", "shop", "web"))
	check("undelete pods/web-1 -n shop", pod, lease)
	check("revert deployments web --to 7 -n shop", of(Update, "deployments", "shop", "web"), pod)
	check("history -n shop --since 7", of(Delete, "persistentvolumeclaims", "shop", "data"))
	check("history -n kube-system --since 7 --all-changes", lease)
	check("undelete 'clusterroles/a;b'; history -A --since 7",
		of(Create, "clusterroles", "", "a;b"),
		of(Update, "clusterroles", "", "--all"), of(Create, "clusterroles", "", "\x1b[2J"))

	var many []objectChange
	for i := range (maxCommands + 1) * (maxNames + 1) {
		many = append(many, of(Create, "secrets", fmt.Sprint(i%(maxCommands+1)), fmt.Sprint(i)))
	}
	got := newKubernetesError(many).Commands
	if len(got) != maxCommands+1 || strings.Count(got[0], "secrets/") != maxNames ||
		got[maxCommands] != "kubectl kvorum history -A --since 7" {
		t.Errorf("many objects: %q", got)
	}
}
