package shares

import (
	"maps"
	"strings"
)

// An API server stores an object under one of these keys, where PREFIX is its --etcd-prefix:
//
//	PREFIX/PLURAL/[NAMESPACE/]NAME          most built-in resources
//	PREFIX/GROUP/PLURAL/[NAMESPACE/]NAME    custom resources; a group always has a dot

// maxPathBytes is the length of the longest GROUP/PLURAL that Kubernetes allows. A longer path is
// not a resource, which limits the names in metrics and findings.
const maxPathBytes = 253 + 1 + 63

// maxPrefixes and maxPrefixBytes limit the prefixes. Keys under further ones have no share.
const (
	maxPrefixes    = 4096
	maxPrefixBytes = 512
)

// legacyNames has the resources whose path is not their name.
var legacyNames = map[string]string{
	"minions": "nodes", "controllers": "replicationcontrollers", "ingress": "ingresses",
	"services/specs": "services", "services/endpoints": "endpoints",
}

// heartbeatPaths has the resources through which the control plane shows that it is alive.
var heartbeatPaths = []string{"leases", "masterleases", "peerserverleases"}

// resource identifies a resource of one Kubernetes cluster.
type resource struct {
	keyPrefix string // such as "/registry/example.com/reports/"
	path      string // such as "example.com/reports"
}

// name returns the name by which kubectl lists the resource.
func (r resource) name() string {
	if name, ok := legacyNames[r.path]; ok {
		return name
	}
	if group, plural, ok := strings.Cut(r.path, "/"); ok {
		return plural + "." + group
	}
	return r.path
}

// etcdPrefix returns the API server's prefix, with a trailing slash.
func (r resource) etcdPrefix() string { return r.keyPrefix[:len(r.keyPrefix)-len(r.path)-1] }

// prefixes holds the prefixes of the API servers, each with a trailing slash. It is immutable. The
// value is set if the prefix is certain, and so also applies inside another prefix.
type prefixes map[string]bool

// prefixOf returns the prefix that a key indicates, or "". isObject reports whether the value under
// a possible prefix is a Kubernetes object.
//
// Anyone who can create an object chooses the last two segments of its key. Only a marker of three
// segments is therefore certain.
func prefixOf(key string, isObject func(prefix string) bool) (prefix string, isCertain bool) {
	if !strings.HasPrefix(key, "/") {
		return "", false
	}
	// The last three segments of the key of a namespaced object are PLURAL/NAMESPACE/NAME.
	rest, name := cutSegment(key)
	rest, namespace := cutSegment(rest)
	if namespace == "prioritylevelconfigurations" && name == "catch-all" {
		return key[:len(rest)+1], false // the API server recreates this object if it is deleted
	}
	rest, plural := cutSegment(rest)
	prefix = key[:len(rest)+1]
	switch plural {
	case "leases", "configmaps":
		if namespace == "kube-system" || namespace == "kube-node-lease" {
			return prefix, true
		}
	case "events", "pods":
		// --etcd-servers-overrides can give these a store of their own. Other applications use the
		// same words.
		if prefix == "/registry/" || isObject(prefix) {
			return prefix, true
		}
	}
	if strings.HasPrefix(key, openShiftPrefix) {
		return openShiftPrefix, false
	}
	return "", false
}

// openShiftPrefix belongs to OpenShift's own API servers, which store none of the markers.
const openShiftPrefix = "/openshift.io/"

// cutSegment splits a path at its last slash.
func cutSegment(path string) (rest, last string) {
	i := strings.LastIndexByte(path, '/')
	return path[:max(i, 0)], path[i+1:]
}

// with returns the prefixes including a result of prefixOf, and whether they differ from p.
func (p prefixes) with(prefix string, isCertain bool) (_ prefixes, changed bool) {
	wasCertain, known := p[prefix]
	if prefix == "" || len(prefix) > maxPrefixBytes || wasCertain || (known && !isCertain) {
		return p, false
	}
	if !known && (len(p) >= maxPrefixes || (!isCertain && p.covering(prefix) != "")) {
		return p, false
	}
	next := prefixes{}
	maps.Copy(next, p)
	next[strings.Clone(prefix)] = isCertain
	return next, true
}

// covering returns the innermost prefix that applies to key, or "".
func (p prefixes) covering(key string) (found string) {
	if len(p) == 0 {
		return ""
	}
	for i := range min(len(key), maxPrefixBytes) {
		if key[i] != '/' {
			continue
		}
		isCertain, known := p[key[:i+1]]
		if known && (found == "" || (isCertain && !isGroup(key[len(found):i]))) {
			found = key[:i+1]
		}
	}
	return found
}

// isGroup reports whether a path is one segment that can be an API group. A custom resource may
// have the plural of a marker, which must not turn its group into a prefix.
func isGroup(path string) bool { return strings.Contains(path, ".") && !strings.Contains(path, "/") }

// resourceOf returns the resource of a key. ok is false if the key is not a Kubernetes object.
func (p prefixes) resourceOf(key string) (_ resource, ok bool) {
	prefix := p.covering(key)
	path, rest, ok := strings.Cut(key[len(prefix):], "/")
	if prefix == "" || !ok {
		return resource{}, false
	}
	end := len(prefix) + len(path)
	if path == "services" || isGroup(path) {
		plural, _, ok := strings.Cut(rest, "/")
		if !ok {
			return resource{}, false
		}
		end += 1 + len(plural)
	}
	if end-len(prefix) > maxPathBytes {
		return resource{}, false
	}
	return resource{keyPrefix: key[:end+1], path: key[len(prefix):end]}, true
}
