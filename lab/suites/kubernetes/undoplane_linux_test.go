package kubernetes

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	apimeta "k8s.io/apimachinery/pkg/api/meta"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/lab/harness"
)

// secretEncryption takes the name of a key and the key.
const secretEncryption = `apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
  - resources: [secrets]
    providers: [{aesgcm: {keys: [{name: %s, secret: %s}]}}, {identity: {}}]
`

const (
	secretKey = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="
	// applyManager is the field manager of the objects that the tests apply on the server side.
	applyManager = "gitops"
)

type object = unstructured.Unstructured

// undoPlane is a control plane for the tests of kubectl-kvorum. It has one storage member and
// neither a scheduler nor a node, so pods stay pending.
type undoPlane struct {
	*plane
	storage *harness.Cluster
	rest    *rest.Config
	dynamic dynamic.Interface
	// source holds the flags that tell the plugin where to read the history, and how to decrypt it.
	source []string
}

func newUndoPlane(t *testing.T) *undoPlane {
	if *programs == "" {
		t.Skip("needs the Kubernetes binaries; run make suite NAME=test-kube-cluster")
	}
	p := &plane{t: t, dir: t.TempDir()}
	p.config = p.file("kubeconfig")
	t.Setenv("KUBECONFIG", p.config)
	t.Setenv("HOME", p.dir)
	t.Setenv("XDG_CACHE_HOME", p.file("cache"))
	return &undoPlane{plane: p}
}

// archivedKvorum returns Kvorum with a continuous backup.
func (u *undoPlane) archivedKvorum() harness.Config {
	system := kvorumStorage()
	system.Flags = []string{"--archive=" + u.file("archive")}
	return system
}

// keyFlag writes an encryption configuration for Secrets, and returns the flag that names it.
func (u *undoPlane) keyFlag(name, key string) string {
	return "--encryption-provider-config=" + u.write(fmt.Sprintf(secretEncryption, name, key))
}

// write returns the path of a new file with the given text.
func (u *undoPlane) write(text string) string {
	file := u.file(randomText(8) + ".yaml")
	must(u.t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

// serve starts the storage and the API server, and defines widgets and gadgets. The API server
// compacts at the given interval, or never if it is 0.
func (u *undoPlane) serve(system harness.Config, compaction time.Duration, flags ...string) {
	storage := startStorage(u.t, system, 1)
	u.storage = storage
	u.source = []string{"--etcd-servers=" + u.storageURL()}
	for _, flag := range flags {
		if strings.HasPrefix(flag, "--encryption-provider-config=") {
			u.source = append(u.source, flag)
		}
	}
	free, err := procs.FreePorts(1)
	must(u.t, err)
	_, port, _ := net.SplitHostPort(free[0])
	u.startAPI(storage.Addresses(), port, append(flags, "--bind-address=127.0.0.1",
		"--etcd-compaction-interval="+compaction.String())...)
	u.rest, err = clientcmd.BuildConfigFromFlags("", u.config)
	must(u.t, err)
	u.rest.QPS = -1
	u.rest.WarningHandler = rest.NoWarnings{}
	u.dynamic, err = dynamic.NewForConfig(u.rest)
	must(u.t, err)
	u.create(widgetDefinition)
	toGadget := strings.NewReplacer("widget", "gadget", "Widget", "Gadget")
	u.create("%s", toGadget.Replace(widgetDefinition))
	until(u.t, "widgets and gadgets are served", func(context.Context) bool {
		list, err := u.client.Discovery().ServerResourcesForGroupVersion("example.com/v1")
		return err == nil && len(list.APIResources) == 4 // each has a status subresource
	})
}

// startControllers starts the controller manager and the operator of the widgets.
func (u *undoPlane) startControllers() {
	// At the default of 20 requests a second, most of a test would be spent on deletions.
	u.start("kube-controller-manager", "--kube-api-qps=500", "--kube-api-burst=1000")
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		u.runOperator(u.t.Context())
	}()
	u.t.Cleanup(func() { <-stopped })
}

// runOperator finalizes deleted widgets. Like a real operator, it first overwrites their status,
// so the last stored version of a widget is not the one to restore.
func (u *undoPlane) runOperator(ctx context.Context) {
	all := u.dynamic.Resource(widgetResource)
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
		// The next iteration retries after any error. The list fails while the CRD is deleted.
		list, err := all.List(ctx, meta.ListOptions{})
		if err != nil {
			continue
		}
		for _, w := range list.Items {
			if w.GetDeletionTimestamp() == nil {
				continue
			}
			in := all.Namespace(w.GetNamespace())
			_, _ = in.Patch(ctx, w.GetName(), types.MergePatchType,
				[]byte(`{"status": {"phase": "Terminating"}}`), meta.PatchOptions{}, "status")
			_, _ = in.Patch(ctx, w.GetName(), types.MergePatchType,
				[]byte(`{"metadata": {"finalizers": null}}`), meta.PatchOptions{})
		}
	}
}

// subtest runs a subtest on the same control plane.
func (u *undoPlane) subtest(name string, test func(*undoPlane)) bool {
	return u.t.Run(name, func(t *testing.T) {
		p, sub := *u.plane, *u
		p.t, sub.plane = t, &p
		test(&sub)
	})
}

// plugin returns a command that runs kubectl-kvorum.
func (u *undoPlane) plugin(args ...string) *exec.Cmd {
	return exec.CommandContext(u.t.Context(), filepath.Join(*bin, "kubectl-kvorum"),
		slices.Concat(args, u.source)...)
}

// runPlugin requires an exit status, and returns the standard output and the standard error.
func (u *undoPlane) runPlugin(status int, args ...string) (stdout, stderr string) {
	u.t.Helper()
	var out, diagnostics strings.Builder
	cmd := u.plugin(args...)
	cmd.Stdout, cmd.Stderr = &out, &diagnostics
	began := time.Now()
	if err := cmd.Run(); !errors.As(err, new(*exec.ExitError)) {
		must(u.t, err)
	}
	u.t.Logf("kubectl kvorum %s took %v:\n%.3000s%.3000s", strings.Join(args, " "),
		time.Since(began).Round(time.Millisecond), out.String(), diagnostics.String())
	if got := cmd.ProcessState.ExitCode(); got != status {
		u.t.Fatalf("the exit status is %d, expected %d", got, status)
	}
	return out.String(), diagnostics.String()
}

func (u *undoPlane) storageURL() string { return "http://" + u.storage.Addresses()[0] }

// callStorage calls a method of etcd's KV service through the JSON gateway.
func (u *undoPlane) callStorage(method, request string, args ...any) []byte {
	response, err := http.Post(u.storageURL()+"/v3/kv/"+method, "application/json",
		strings.NewReader(fmt.Sprintf(request, args...)))
	must(u.t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	must(u.t, err)
	return body
}

// revision returns the current revision of the storage.
func (u *undoPlane) revision() string {
	var response struct{ Header struct{ Revision string } }
	must(u.t, json.Unmarshal(u.callStorage("range", `{"key": "AA=="}`), &response))
	return response.Header.Revision
}

// awaitCompaction waits until the API server has compacted everything that has been written.
func (u *undoPlane) awaitCompaction() {
	revision := u.revision()
	// The API server compacts up to the revision that it saw one interval earlier.
	deadline := time.Now().Add(3**undoCompaction + stepTimeout)
	for !u.isCompacted(revision) {
		if time.Now().After(deadline) {
			u.t.Fatalf("the API server did not compact revision %s", revision)
		}
		time.Sleep(time.Second)
	}
}

// compact compacts everything that has been written, without waiting for the API server.
func (u *undoPlane) compact() {
	revision := u.revision()
	u.callStorage("put", `{"key": "AA=="}`)
	response := u.callStorage("compaction", `{"revision": %s, "physical": true}`, u.revision())
	if !u.isCompacted(revision) {
		u.t.Fatalf("failed to compact revision %s: %s", revision, response)
	}
}

func (u *undoPlane) isCompacted(revision string) bool {
	response := u.callStorage("range", `{"key": "AA==", "revision": %s}`, revision)
	return bytes.Contains(response, []byte("has been compacted"))
}

// parse formats and decodes a YAML manifest.
func (u *undoPlane) parse(manifest string, args ...any) *object {
	u.t.Helper()
	data, err := yamlToJSON(fmt.Sprintf(manifest, args...))
	must(u.t, err)
	o := new(object)
	must(u.t, o.UnmarshalJSON(data))
	return o
}

func (u *undoPlane) resourceOf(o *object) dynamic.ResourceInterface {
	resource, _ := apimeta.UnsafeGuessKindToResource(o.GroupVersionKind())
	return u.dynamic.Resource(resource).Namespace(o.GetNamespace())
}

func (u *undoPlane) create(manifest string, args ...any) *object {
	u.t.Helper()
	o := u.parse(manifest, args...)
	o, err := u.resourceOf(o).Create(u.t.Context(), o, meta.CreateOptions{FieldManager: "creator"})
	must(u.t, err)
	return o
}

// apply applies a manifest on the server side.
func (u *undoPlane) apply(manifest string, args ...any) *object {
	u.t.Helper()
	o := u.parse(manifest, args...)
	o, err := u.resourceOf(o).Apply(u.t.Context(), o.GetName(), o,
		meta.ApplyOptions{FieldManager: applyManager})
	must(u.t, err)
	return o
}

// patch sends a merge patch, which is written in YAML.
func (u *undoPlane) patch(o *object, patch string, subresource ...string) *object {
	u.t.Helper()
	data, err := yamlToJSON(patch)
	must(u.t, err)
	o, err = u.resourceOf(o).Patch(u.t.Context(), o.GetName(), types.MergePatchType, data,
		meta.PatchOptions{FieldManager: "patcher"}, subresource...)
	must(u.t, err)
	return o
}

// get returns the current version of an object.
func (u *undoPlane) get(o *object) *object {
	u.t.Helper()
	o, err := u.resourceOf(o).Get(u.t.Context(), o.GetName(), meta.GetOptions{})
	must(u.t, err)
	return o
}

// remove deletes an object, and waits until it is gone.
func (u *undoPlane) remove(o *object) {
	must(u.t, u.resourceOf(o).Delete(u.t.Context(), o.GetName(), meta.DeleteOptions{}))
	until(u.t, keyOf(o)+" is gone", func(context.Context) bool { return !u.exists(o) })
}

func (u *undoPlane) exists(o *object) bool {
	_, err := u.resourceOf(o).Get(u.t.Context(), o.GetName(), meta.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false
	}
	must(u.t, err)
	return true
}

// field returns the value at a path such as "spec.replicas" as text, or "" if there is none.
func field(o *object, path string) string {
	value, found, _ := unstructured.NestedFieldNoCopy(o.Object, strings.Split(path, ".")...)
	if !found {
		return ""
	}
	return fmt.Sprint(value)
}

// yamlToJSON also accepts the flow style, which yaml.ToJSON would mistake for JSON, and lines that
// are indented with tabs.
func yamlToJSON(text string) ([]byte, error) {
	return yaml.ToJSON([]byte("---\n" + strings.ReplaceAll(text, "\t", " ")))
}
