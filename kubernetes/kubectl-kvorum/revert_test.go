package main

import (
	"fmt"
	"regexp"
	"testing"
)

const manifest = `{apiVersion: v1, kind: ConfigMap, metadata: {name: cfg}}
---
# only a comment
---
{apiVersion: v1, kind: List, items: [
  {apiVersion: v1, kind: Secret, metadata: {name: key}},
  {apiVersion: v1, kind: Service, metadata: {name: new}},
  {apiVersion: v1, kind: ConfigMap, metadata: {name: untouched}}]}
`

func TestRevertTakesBackOnlyTheLastApply(t *testing.T) {
	c := newShop(t)
	c.apply("kubectl", "ConfigMap shop/cfg: data: {a: good}",
		"Secret shop/key: data: {k: Z29vZA==}",
		"ConfigMap shop/untouched: data: {a: b}")
	want := regexp.MustCompile(`.*untouched.*\n`).ReplaceAllString(c.dump(), "")
	c.apply("kubectl", "ConfigMap shop/cfg: data: {b: bad}", "Secret shop/key: data: {k: YmFk}",
		"Service shop/new: spec: {}")
	c.apply("operator", "ConfigMap shop/untouched: data: {a: b}, metadata: {labels: {seen: x}}")
	line := "revert -n shop --yes -f " + c.write("shop.yaml", manifest)
	c.expect(0, line+" --dry-run", "- b: bad + a: good", "<hidden, reverted>", "!YmFk",
		"Would revert 3")
	c.expect(0, line, "Delete: services/new -n shop", "Reverted 3 objects")
	c.expect(0, line, "Nothing was changed")
	delete(c.objects, refOf("ConfigMap shop/untouched"))
	if got := c.dump(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestRevertKeepsDataAndLaterChanges(t *testing.T) {
	c := newShop(t)
	before := len(c.revisions) + 1
	c.apply("kubectl", "PersistentVolumeClaim shop/more: spec: {}",
		"ConfigMap shop/made: data: {a: b}",
		"Widget shop/app: spec: {size: 4, color: red}")
	c.apply("kube-controller-manager", "Widget shop/app: spec: {size: 9, color: red}",
		"ConfigMap shop/derived: data: {a: b}")
	c.expect(2, "revert -n shop", "--all")
	c.expect(1, fmt.Sprint("revert --all -n shop --yes --to=", before), "could destroy data",
		"changed again since: spec.size", "Delete: configmaps/made", "!derived")
	if got := c.field("Widget shop/app", "spec"); got != "map[size:9]" {
		t.Errorf("got %s", got)
	}
}

func TestRevertToASnapshotFromBeforeTheApply(t *testing.T) {
	c := newShop(t)
	c.apply("kubectl", "ConfigMap shop/cfg: data: {a: good}")
	c.objects[refOf("ConfigMap shop/cfg")].Object["data"] = map[string]any{"a": "bad"}
	c.expect(2, "revert cm cfg -n shop --yes --snapshot", "mistake, specify --to=14",
		"specify --to=13")
	c.expect(0, "revert cm cfg -n shop --yes --snapshot --to=14", "- a: bad + a: good",
		"Reverted 1")
}

func TestRevertDeletesNothingByMistake(t *testing.T) {
	c := newShop(t)
	c.apply("helm", "ConfigMap shop/cfg: data: {a: good}")
	c.delete(refOf("ConfigMap shop/cfg"))
	c.apply("kubectl-replace", "ConfigMap shop/cfg: data: {a: bad}")
	c.expect(0, "revert cm cfg -n shop --dry-run", "- a: bad + a: good", "!Delete:")
	c.expect(0, "revert cm cfg -n shop --dry-run --to=17", "already created", "specify 16")
	c.expect(1, "revert --all -n shop --yes --to=2", "the namespace shop did not exist then")
	c.expect(1, "revert cm cgf -n shop --yes --to=14", "found no such object")
}
