package kubernetes

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// statusDifferent is the exit status of a diff that finds changes, as in kubectl.
const statusDifferent = 1

// TestReadHistory runs the commands that only read, for every stored encoding.
func TestReadHistory(t *testing.T) {
	for name, e := range encodings {
		t.Run(name, func(t *testing.T) {
			u := newUndoPlane(t)
			u.serve(u.archivedKvorum(), 0, e.flags(u.plane)...)
			u.create(`{apiVersion: v1, kind: Namespace, metadata: {name: shop}}`)
			u.checkHistory("configmap", configManifest, "/registry/configmaps/",
				e.prefix(protobufPrefix))
			u.checkHistory("widget", widgetManifest, widgetPrefix, e.prefix(e.customPrefix()))
			u.checkSecretIsHidden()
		})
	}
}

// checkHistory creates, changes and deletes an object, and reads its history from the archive.
func (u *undoPlane) checkHistory(resource, manifest, keyPrefix, valuePrefix string) {
	name := "my-" + resource
	compressible := fmt.Sprintf("annotations: {filler: %s}", strings.Repeat("x", 500))
	first := u.apply(manifest, "shop", name, compressible, "before")
	second := u.apply(manifest, "shop", name, compressible, "after")
	u.patch(second, "metadata: {labels: {patched: label}}")
	u.apply(manifest, "shop", "survivor", "", "other")
	widgets{plane: u.plane, storage: u.storage}.checkStored(keyPrefix+"shop/"+name, valuePrefix)
	u.remove(first)
	u.compact()

	for _, version := range []*object{first, second} {
		// The plugin omits these fields, so that its output can be applied.
		want := version.DeepCopy()
		want.SetManagedFields(nil)
		want.SetResourceVersion("")
		for _, format := range []string{"json", "yaml"} {
			out, _ := u.runPlugin(0, "get", resource, name, "-n", "shop", "-o", format,
				"--at", version.GetResourceVersion())
			got := u.parse("%s", out)
			if found := differences("", want.Object, got.Object); len(found) > 0 {
				u.t.Errorf("%s differs from the API server's: %q", keyOf(want), found)
			}
		}
	}
	out, _ := u.runPlugin(0, "history", resource, name, "-n", "shop")
	u.checkMentions(out, name, applyManager, "patcher", second.GetResourceVersion())
	u.checkOmits(out, "survivor")
	out, _ = u.runPlugin(0, "deleted", "-n", "shop")
	u.checkMentions(out, name)
	u.checkOmits(out, "survivor")
	out, _ = u.runPlugin(statusDifferent, "diff", resource, name, "-n", "shop",
		"--from", first.GetResourceVersion(), "--to", second.GetResourceVersion())
	for prefix, value := range map[string]string{"-": "before", "+": "after"} {
		if !slices.ContainsFunc(strings.Split(out, "\n"), func(line string) bool {
			return strings.HasPrefix(line, prefix) && strings.HasSuffix(line, ": "+value)
		}) {
			u.t.Errorf("the diff has no line with %s and the value %s", prefix, value)
		}
	}
}

// checkSecretIsHidden uses a client-side apply, which copies the contents into an annotation.
func (u *undoPlane) checkSecretIsHidden() {
	var revisions, plain, encoded []string
	for _, password := range []string{"first-password", "second-password"} {
		text, err := u.parse(secretManifest, "shop", "credentials", password).MarshalJSON()
		must(u.t, err)
		u.mustKubectl("apply", "-f", u.write(string(text)))
		revisions = append(revisions, u.revision())
		plain = append(plain, password)
		encoded = append(encoded, base64.StdEncoding.EncodeToString([]byte(password)))
	}
	u.mustKubectl("delete", "secret", "credentials", "-n", "shop")
	get := []string{"get", "secret", "credentials", "-n", "shop", "--at", revisions[1], "-oyaml"}
	diff := []string{
		"diff", "secret", "credentials", "-n", "shop", "--from", revisions[0], "--to", revisions[1],
	}
	for _, args := range [][]string{
		get, diff,
		{"get", "secrets", "-n", "shop", "--at", revisions[1], "-o", "json"},
		{"history", "secrets", "-n", "shop"},
		{"history", "secrets", "-n", "shop", "--all-changes", "-o", "json"},
		{"deleted", "secrets", "-n", "shop", "-o", "json"},
		{"undelete", "secret", "credentials", "-n", "shop", "--dry-run"},
	} {
		status := 0
		if args[0] == "diff" {
			status = statusDifferent
		}
		stdout, stderr := u.runPlugin(status, args...)
		u.checkOmits(stdout+stderr, slices.Concat(plain, encoded)...)
		if stdout == "" {
			u.t.Errorf("%s printed nothing", args[0])
		}
	}
	out, _ := u.runPlugin(0, append(get, "--show-secrets")...)
	u.checkMentions(out, encoded[1])
	out, _ = u.runPlugin(statusDifferent, append(diff, "--show-secrets")...)
	u.checkMentions(out, encoded...)
}
