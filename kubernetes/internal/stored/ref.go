package stored

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/kvorum/kvorum/internal/kv/kubeobject"
)

// The resources that more than one package treats specially.
var (
	Namespaces = schema.GroupResource{Resource: "namespaces"}
	Secrets    = schema.GroupResource{Resource: "secrets"}
	Claims     = schema.GroupResource{Resource: "persistentvolumeclaims"}
	Volumes    = schema.GroupResource{Resource: "persistentvolumes"}
	CRDs       = schema.ParseGroupResource("customresourcedefinitions.apiextensions.k8s.io")
)

// Ref names an object. Namespace is empty if the object is cluster-scoped.
type Ref struct {
	Resource        schema.GroupResource
	Namespace, Name string
}

// NamespaceRef returns the name of a Namespace object.
func NamespaceRef(name string) Ref { return Ref{Resource: Namespaces, Name: name} }

// CRDRef returns the name of the definition of a custom resource.
func CRDRef(resource schema.GroupResource) Ref {
	return Ref{Resource: CRDs, Name: resource.String()}
}

// Argument returns TYPE/NAME, as kubectl accepts it.
func (r Ref) Argument() string { return r.Resource.String() + "/" + r.Name }

// String returns kubectl's arguments for the object, including its namespace.
func (r Ref) String() string {
	if r.Namespace == "" {
		return r.Argument()
	}
	return r.Argument() + " -n " + r.Namespace
}

// Compare orders objects by resource, namespace and name.
func (r Ref) Compare(other Ref) int {
	return cmp.Or(cmp.Compare(r.Resource.Resource, other.Resource.Resource),
		cmp.Compare(r.Resource.Group, other.Resource.Group),
		cmp.Compare(r.Namespace, other.Namespace), cmp.Compare(r.Name, other.Name))
}

// Containers returns the Namespace and the CRD whose deletion also deletes the object.
func (r Ref) Containers() (containers []Ref) {
	if r.Namespace != "" {
		containers = append(containers, NamespaceRef(r.Namespace))
	}
	if IsCustom(r.Resource) {
		containers = append(containers, CRDRef(r.Resource))
	}
	return containers
}

// IsContainer reports whether the object is a Namespace or a CRD.
func (r Ref) IsContainer() bool { return r.Resource == Namespaces || r.Resource == CRDs }

// IsCustom reports whether a CRD defines a resource.
func IsCustom(resource schema.GroupResource) bool {
	return hasGroupInKey(resource) && resource != CRDs && resource.Group != "apiregistration.k8s.io"
}

func hasGroupInKey(resource schema.GroupResource) bool {
	return !scheme.Scheme.IsGroupRegistered(resource.Group)
}

// Layout is the API server's --etcd-prefix, with a trailing slash. The keys under it are:
//
//	PLURAL/[NAMESPACE/]NAME          most built-in resources
//	GROUP/PLURAL/[NAMESPACE/]NAME    custom resources, CRDs and APIServices; a group has a dot
type Layout string

// privatePaths hold the API server's own bookkeeping, which it does not serve.
var privatePaths = []string{"ranges", "masterleases", "peerserverleases"}

// NoisyPrefixes returns, in ascending order, the prefixes of the keys that change all the time
// without recording a user's intent.
func (l Layout) NoisyPrefixes() (prefixes []string) {
	for _, path := range append([]string{"events", "leases"}, privatePaths...) {
		prefixes = append(prefixes, string(l)+path+"/")
	}
	slices.Sort(prefixes)
	return prefixes
}

// Key returns the key of an object. Without a name, it returns the prefix of all objects of the
// resource, or of those in the namespace.
func (l Layout) Key(r Ref) string {
	path := kubeobject.BuiltInPath(r.Resource.Resource)
	if hasGroupInKey(r.Resource) {
		path = r.Resource.Group + "/" + r.Resource.Resource
	}
	if r.Namespace != "" {
		path += "/" + r.Namespace
	}
	return string(l) + path + "/" + r.Name
}

// Parse returns the object that a key holds. ok is false for any other key.
func (l Layout) Parse(key string) (r Ref, ok bool) {
	rest, ok := strings.CutPrefix(key, string(l))
	segments := strings.Split(rest, "/")
	if !ok || len(segments) < 2 || slices.Contains(privatePaths, segments[0]) {
		return Ref{}, false
	}
	path, names := segments[0], segments[1:]
	switch {
	case strings.Contains(path, "."):
		r.Resource = schema.GroupResource{Group: path, Resource: names[0]}
		names = names[1:]
	case path == "services":
		r.Resource = builtIn()[path+"/"+names[0]]
		names = names[1:]
	default:
		// A resource of a later release keeps its plural, so that it can be named in an error.
		r.Resource = cmp.Or(builtIn()[path], schema.GroupResource{Resource: path})
	}
	switch len(names) {
	case 1:
		r.Name = names[0]
	case 2:
		r.Namespace, r.Name = names[0], names[1]
	}
	return r, r.Name != "" && !r.Resource.Empty()
}

// builtIn has the built-in resources by their paths.
var builtIn = sync.OnceValue(func() map[string]schema.GroupResource {
	resources := map[string]schema.GroupResource{}
	types := scheme.Scheme.AllKnownTypes()
	byText := func(a, b schema.GroupVersionKind) int { return cmp.Compare(a.String(), b.String()) }
	for _, kind := range slices.SortedFunc(maps.Keys(types), byText) {
		_, hasMetadata := reflect.New(types[kind]).Interface().(metav1.Object)
		plural, _ := meta.UnsafeGuessKindToResource(kind)
		path := kubeobject.BuiltInPath(plural.Resource)
		// The group "extensions" has only retired copies of other groups' resources. The core
		// group sorts first, and so keeps the events that it shares with events.k8s.io.
		if hasMetadata && resources[path].Empty() && kind.Group != "extensions" {
			resources[path] = plural.GroupResource()
		}
	}
	return resources
})
