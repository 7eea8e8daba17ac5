package shares

import (
	"maps"
	"strings"

	"github.com/kvorum/kvorum/internal/kv/kubeobject"
)

// maxPrefixes and maxPrefixBytes limit the prefixes. Keys under further ones have no share.
const (
	maxPrefixes    = 4096
	maxPrefixBytes = 512
)

// heartbeatPaths has the resources through which the control plane shows that it is alive.
var heartbeatPaths = []string{"leases", "masterleases", "peerserverleases"}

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
		if known && (found == "" || (isCertain && !kubeobject.IsGroup(key[len(found):i]))) {
			found = key[:i+1]
		}
	}
	return found
}

// resourceOf returns the resource of a key. ok is false if the key is not a Kubernetes object.
func (p prefixes) resourceOf(key string) (_ kubeobject.Resource, ok bool) {
	return kubeobject.ResourceOf(p.covering(key), key)
}
