package main

import "testing"

func TestReadingThePast(t *testing.T) {
	c := newShop(t) // ends at revision 13
	c.apply("operator", "Widget shop/app: spec: {size: 3}, status: {id: cloud-2}")
	c.apply("kubectl-edit", "Widget shop/app: spec: {size: 4}",
		`Secret shop/db < Widget shop/app: `+
			`data: {password: bmV3}, metadata: {annotations: {copy: '{"password":"bmV3"}'}}`)
	c.apply("kube-controller-manager", "Pod shop/web-1-x < ReplicaSet shop/web-1: spec: {}")
	c.delete(refOf("CustomResourceDefinition /widgets.example.com"))

	c.expect(0, "history ns shop", "widgets.example.com/app updated kubectl-edit spec.size",
		"namespaces/shop created helm", "!status", "!pods/", "!persistentvolumes/")
	c.expect(0, "history -n shop --all-changes", "app status", "pods/web-1-x created")
	c.expect(0, "history wd -n shop --since=15 -o json", `"fields": [ "spec.size" ]`, "!created")
	c.expect(0, "deleted -A", "k8s.io/widgets.example.com 5", "!deployments")
	c.expect(0, "get wd app -n shop --at=14", "size: 3", "cloud-2", "!managedFields")
	c.expect(1, "get wd app -n shop", "did not exist")
	c.expect(0, "get secrets -n shop --at=16", "password: <hidden>", "!bmV3")
	c.expect(0, "get secret/db -n shop --at=16 --show-secrets -o jsonpath={.data.password}", "bmV3")
	c.expect(1, "diff -n shop --from=13 --to=17", "- size: 3 + size: 4", "2 objects changed",
		"!bmV3", "!cloud")
	c.expect(0, "diff -n shop --from=13 --to=14", "0 objects changed")
	c.expect(1, "get secrets --at=5m", "specify a revision")
	c.expect(2, "history gadgets", "neither the server nor the history")
	c.expect(1, "history --snapshot --etcd-prefix=/other", "check --etcd-prefix")
}
