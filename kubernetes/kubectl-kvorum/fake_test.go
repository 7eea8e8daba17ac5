package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/yaml"

	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/kubernetes/internal/fields"
	"github.com/kvorum/kvorum/kubernetes/internal/source"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

// fakeCluster is an API server without controllers, and the history of its store. Package cluster
// tests the plugin against a real control plane.
type fakeCluster struct {
	t   *testing.T
	dir string

	mu        sync.Mutex
	objects   map[stored.Ref]*unstructured.Unstructured
	revisions []etcdsnap.Revision
	compacted int64
	// writes has the plugin's requests, such as "POST pods/a -n shop".
	writes []string
	// beforeWrite, if set, can reject a request with a message.
	beforeWrite func(request string) string
}

var kinds = map[string]string{
	"Namespace": "namespaces", "Secret": "secrets", "ConfigMap": "configmaps", "Pod": "pods",
	"Service": "services", "ServiceAccount": "serviceaccounts", "Job": "jobs.batch",
	"PersistentVolume": "persistentvolumes", "PersistentVolumeClaim": "persistentvolumeclaims",
	"Deployment": "deployments.apps", "ReplicaSet": "replicasets.apps",
	"Widget": "widgets.example.com", "CustomResourceDefinition": stored.CRDs.String(),
}

var versions = map[string]string{
	"": "v1", "apps": "apps/v1", "batch": "batch/v1", "example.com": "example.com/v1",
	stored.CRDs.Group: stored.CRDs.Group + "/v1",
}

func newFakeCluster(t *testing.T) *fakeCluster {
	c := &fakeCluster{t: t, dir: t.TempDir(), objects: map[stored.Ref]*unstructured.Unstructured{}}
	t.Setenv("XDG_CACHE_HOME", c.dir)
	t.Setenv("HOME", c.dir)
	server := httptest.NewServer(c)
	t.Cleanup(server.Close)
	c.write("config", fmt.Sprintf(`{apiVersion: v1, kind: Config, current-context: c,
  clusters: [{name: c, cluster: {server: %q}}], contexts: [{name: c, context: {cluster: c}}]}`,
		server.URL))
	c.apply("test", "Namespace /kube-system")
	return c
}

func (c *fakeCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *fakeCluster) write(name, content string) string {
	path := filepath.Join(c.dir, name)
	c.must(os.WriteFile(path, []byte("---\n"+content), 0o600))
	return path
}

// refOf parses "Kind NAMESPACE/NAME".
func refOf(name string) stored.Ref {
	kind, name, _ := strings.Cut(name, " ")
	namespace, name, _ := strings.Cut(name, "/")
	return stored.Ref{Resource: schema.ParseGroupResource(kinds[kind]), Namespace: namespace,
		Name: name}
}

// apply writes objects, each given as "Kind NAMESPACE/NAME[ < OWNER][: FIELDS]".
func (c *fakeCluster) apply(manager string, lines ...string) {
	for _, line := range lines {
		name, content, _ := strings.Cut(line, ": ")
		name, owner, isOwned := strings.Cut(name, " < ")
		o, ref := &unstructured.Unstructured{}, refOf(name)
		c.must(yaml.Unmarshal([]byte("---\n{"+content+"}"), &o.Object))
		o.SetAPIVersion(versions[ref.Resource.Group])
		o.SetKind(strings.Fields(name)[0])
		o.SetNamespace(ref.Namespace)
		o.SetName(ref.Name)
		if isOwned {
			parent := c.objects[refOf(owner)]
			o.SetOwnerReferences([]metav1.OwnerReference{
				*metav1.NewControllerRef(parent, parent.GroupVersionKind()),
			})
		}
		c.store(ref, o, manager)
	}
}

// store assigns what the API server does, and records a revision.
func (c *fakeCluster) store(ref stored.Ref, o *unstructured.Unstructured, manager string) {
	old := cmp.Or(c.objects[ref], &unstructured.Unstructured{})
	revision := len(c.revisions) + 2
	o.SetUID(cmp.Or(old.GetUID(),
		types.UID(fmt.Sprintf("%08d-0000-0000-0000-000000000000", revision))))
	o.SetResourceVersion(fmt.Sprint(revision))
	entries := o.GetManagedFields()
	if len(entries) == 0 {
		entries = old.GetManagedFields()
	}
	entries = slices.DeleteFunc(entries, func(m metav1.ManagedFieldsEntry) bool {
		return m.Manager == ""
	})
	identity := []string{"apiVersion", "kind", "metadata.name", "metadata.namespace"}
	changed := slices.DeleteFunc(fields.Changed(fields.Intent(old.Object), fields.Intent(o.Object)),
		func(p fields.Path) bool { return slices.Contains(identity, p.String()) })
	if len(changed) > 0 {
		entries = slices.DeleteFunc(entries, func(m metav1.ManagedFieldsEntry) bool {
			return m.Manager == manager
		})
		entries = append(entries, metav1.ManagedFieldsEntry{
			Manager: manager, Operation: "Update", Time: new(metav1.Unix(int64(revision), 0)),
		})
	}
	o.SetManagedFields(nil)
	if len(entries) > 0 {
		o.SetManagedFields(entries)
	}
	c.objects[ref] = o
	value, _ := o.MarshalJSON()
	c.record(ref, value)
}

func (c *fakeCluster) record(ref stored.Ref, value []byte) {
	revision := int64(len(c.revisions) + 2)
	kv := &mvccpb.KeyValue{Key: []byte(stored.Layout("/registry/").Key(ref))}
	if value != nil {
		kv.Value, kv.CreateRevision, kv.ModRevision, kv.Version = value, 2, revision, 1
	}
	c.revisions = append(c.revisions,
		etcdsnap.Revision{Main: revision, Tombstone: value == nil, KV: kv})
}

// delete deletes an object in two steps, with its contents and dependents in between.
func (c *fakeCluster) delete(root stored.Ref) {
	terminating := c.objects[root].DeepCopy()
	terminating.SetDeletionTimestamp(new(metav1.Unix(1000, 0)))
	c.store(root, terminating, "")
	for _, ref := range slices.SortedFunc(maps.Keys(c.objects), stored.Ref.Compare) {
		o := c.objects[ref]
		if o != nil && (slices.Contains(ref.Containers(), root) ||
			metav1.IsControlledBy(o, terminating)) {
			c.delete(ref)
		}
	}
	delete(c.objects, root)
	c.record(root, nil)
}

// run runs the plugin with a snapshot of the history, and returns its status and output.
func (c *fakeCluster) run(ctx context.Context, line string) (int, string) {
	w, err := etcdsnap.Prepare(etcdsnap.State{Compacted: c.compacted,
		Revisions: func(visit func(etcdsnap.Revision) error) error {
			for _, r := range c.revisions {
				c.must(visit(r))
			}
			return nil
		}})
	c.must(err)
	var file, out bytes.Buffer
	_, err = w.WriteTo(&file)
	c.must(err)
	snapshot := filepath.Join(c.dir, "snapshot.db")
	c.must(os.WriteFile(snapshot, file.Bytes(), 0o600))
	s := newSession(strings.NewReader(""), &out, &out)
	args := strings.Fields(strings.Replace(line, "--snapshot", "--snapshot="+snapshot, 1))
	args = append(args, "--kubeconfig="+c.dir+"/config")
	if !strings.Contains(line, "--snapshot") {
		s.past.Source, err = source.OpenSnapshot(snapshot) // it stands for the running store
		c.must(err)
	}
	if args[0] == "undelete" || args[0] == "revert" {
		args = append(args, "--verify-for=0")
	}
	return s.run(ctx, args), out.String()
}

// expect checks the status, and that the output has each text, or lacks it after a "!".
func (c *fakeCluster) expect(wantStatus int, line string, texts ...string) {
	c.t.Helper()
	status, out := c.run(c.t.Context(), line)
	words := strings.Join(strings.Fields(out), " ")
	isWrong := slices.ContainsFunc(texts, func(text string) bool {
		text, isAbsent := strings.CutPrefix(text, "!")
		return strings.Contains(words, text) == isAbsent
	})
	if status != wantStatus || isWrong {
		c.t.Errorf("%s: want status %d and %q, got %d:\n%s", line, wantStatus, texts, status, out)
	}
}

// dump describes the objects, with the names of their owners instead of the UIDs.
func (c *fakeCluster) dump() string {
	var lines, names []string
	for _, ref := range slices.SortedFunc(maps.Keys(c.objects), stored.Ref.Compare) {
		o := c.objects[ref].DeepCopy()
		names = append(names, string(o.GetUID()), ref.String())
		o.SetResourceVersion("")
		text, _ := o.MarshalJSON()
		lines = append(lines, string(text))
	}
	return strings.NewReplacer(names...).Replace(strings.Join(lines, ""))
}

func (c *fakeCluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	c.mu.Lock()
	defer c.mu.Unlock()
	response := c.serve(r, body)
	w.Header().Set("Content-Type", "application/json")
	if status, ok := response.(*metav1.Status); ok {
		status.Kind, status.APIVersion, status.Status = "Status", "v1", metav1.StatusFailure
		w.WriteHeader(int(status.Code))
	}
	_ = json.NewEncoder(w).Encode(response)
}

func (c *fakeCluster) serve(r *http.Request, body []byte) any {
	var ref stored.Ref
	path := strings.Split(r.URL.Path[1:], "/")
	if path[0] == "apis" && len(path) > 1 {
		ref.Resource.Group, path = path[1], path[1:]
	}
	switch {
	case r.URL.Path == "/api":
		return metav1.APIVersions{Versions: []string{"v1"}}
	case r.URL.Path == "/apis":
		return metav1.APIGroupList{}
	case len(path) == 1:
		return metav1.APIGroup{Versions: []metav1.GroupVersionForDiscovery{{Version: "v1"}}}
	case len(path) == 2:
		return discoveryOf(ref.Resource.Group)
	case len(path) > 4 && path[2] == "namespaces":
		ref.Namespace, path = path[3], path[2:]
	}
	path = append(path[2:], "", "")
	ref.Resource.Resource, ref.Name = path[0], path[1]
	switch {
	case r.Method != http.MethodGet:
		return c.serveWrite(r, ref, path[2], body)
	case ref.Name == "":
		list := &unstructured.UnstructuredList{Object: map[string]any{"kind": "List"}}
		for other, o := range c.objects {
			if other.Resource == ref.Resource {
				list.Items = append(list.Items, *o)
			}
		}
		return list
	case c.objects[ref] == nil:
		return &metav1.Status{Code: http.StatusNotFound, Reason: metav1.StatusReasonNotFound}
	}
	return c.objects[ref]
}

func discoveryOf(group string) (list metav1.APIResourceList) {
	for kind, name := range kinds {
		if resource := schema.ParseGroupResource(name); resource.Group == group {
			list.APIResources = append(list.APIResources,
				metav1.APIResource{Name: resource.Resource, Kind: kind, Namespaced: true})
		}
	}
	return list
}

func (c *fakeCluster) serveWrite(
	r *http.Request, ref stored.Ref, subresource string, body []byte,
) any {
	o := &unstructured.Unstructured{}
	_ = o.UnmarshalJSON(body) // a deletion has no object
	ref.Name = cmp.Or(ref.Name, o.GetName())
	request := strings.TrimSpace(fmt.Sprint(r.Method, " ", ref, " ", subresource))
	if c.beforeWrite != nil {
		if message := c.beforeWrite(request); message != "" {
			return &metav1.Status{Code: http.StatusInternalServerError, Message: message}
		}
	}
	old := cmp.Or(c.objects[ref], &unstructured.Unstructured{})
	switch {
	case r.Method == http.MethodDelete:
		c.delete(ref)
		return map[string]any{}
	case o.GetResourceVersion() != old.GetResourceVersion():
		return &metav1.Status{Code: http.StatusConflict, Reason: metav1.StatusReasonConflict}
	case r.Method == http.MethodPost:
		// These are the controllers' reactions that the plugin waits for.
		delete(o.Object, "status")
		switch ref.Resource {
		case stored.Claims:
			o.Object["status"] = map[string]any{"phase": "Bound"}
		case stored.CRDs:
			established := map[string]any{"type": "Established", "status": "True"}
			o.Object["status"] = map[string]any{"conditions": []any{established}}
		}
	}
	c.writes = append(c.writes, request)
	c.store(ref, o, r.URL.Query().Get("fieldManager"))
	return o
}
