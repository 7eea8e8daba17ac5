package kubeobject

import "strings"

// An API server stores an object under one of these keys, where PREFIX is its --etcd-prefix:
//
//	PREFIX/PLURAL/[NAMESPACE/]NAME          most built-in resources
//	PREFIX/GROUP/PLURAL/[NAMESPACE/]NAME    custom resources; a group always has a dot

// DefaultPrefix is the default --etcd-prefix, with a trailing slash.
const DefaultPrefix = "/registry/"

// maxPathBytes is the length of the longest GROUP/PLURAL that Kubernetes allows. A longer path is
// not a resource, which limits the names in metrics and findings.
const maxPathBytes = 253 + 1 + 63

// legacyNames has the resources whose path is not their name.
var legacyNames = map[string]string{
	"minions": "nodes", "controllers": "replicationcontrollers", "ingress": "ingresses",
	"services/specs": "services", "services/endpoints": "endpoints",
}

// Resource identifies a resource of one Kubernetes cluster.
type Resource struct {
	KeyPrefix string // such as "/registry/example.com/reports/"
	Path      string // such as "example.com/reports"
}

// ResourceOf returns the resource of a key under an API server's prefix, which has a trailing
// slash. ok is false if the prefix is empty, or if the key cannot be that of an object.
func ResourceOf(etcdPrefix, key string) (_ Resource, ok bool) {
	path, rest, ok := strings.Cut(key[len(etcdPrefix):], "/")
	if etcdPrefix == "" || !ok {
		return Resource{}, false
	}
	end := len(etcdPrefix) + len(path)
	if path == "services" || IsGroup(path) {
		plural, _, ok := strings.Cut(rest, "/")
		if !ok {
			return Resource{}, false
		}
		end += 1 + len(plural)
	}
	if end-len(etcdPrefix) > maxPathBytes {
		return Resource{}, false
	}
	return Resource{KeyPrefix: key[:end+1], Path: key[len(etcdPrefix):end]}, true
}

// Name returns the name by which kubectl lists the resource.
func (r Resource) Name() string {
	if name, ok := legacyNames[r.Path]; ok {
		return name
	}
	if group, plural, ok := strings.Cut(r.Path, "/"); ok {
		return plural + "." + group
	}
	return r.Path
}

// EtcdPrefix returns the API server's prefix, with a trailing slash.
func (r Resource) EtcdPrefix() string { return r.KeyPrefix[:len(r.KeyPrefix)-len(r.Path)-1] }

// IsGroup reports whether a path is one segment that can be an API group. A custom resource may
// have the plural of a built-in one, which must not turn its group into a prefix.
func IsGroup(path string) bool {
	return strings.Contains(path, ".") && !strings.Contains(path, "/")
}

// BuiltInPath returns the path of the built-in resource with a plural name.
func BuiltInPath(plural string) string {
	for path, name := range legacyNames {
		if name == plural {
			return path
		}
	}
	return plural
}
