package kubeobject

import "strings"

// maxSegments is the number of segments in GROUP/PLURAL/NAMESPACE/NAME.
const maxSegments = 4

// Object names an object that an API server has stored.
type Object struct {
	Resource Resource
	// Namespace is empty for a cluster-scoped object.
	Namespace, Name string
	// HasOwner and IsTerminating are set if the object has owner references or a deletion
	// timestamp. Neither is visible in an encrypted object.
	HasOwner, IsTerminating bool
}

// Identify returns the object that a pair holds, under any --etcd-prefix. ok is false for the keys
// of other applications, including those that store manifests.
//
// hasServer reports whether an API server uses a prefix. It is called only if the pair itself is
// not conclusive.
func Identify(
	key string, value []byte, hasServer func(etcdPrefix string) bool,
) (_ Object, ok bool) {
	if IsEncrypted(value) {
		return identifyEncrypted(key, hasServer)
	}
	m, ok := readMetadata(value)
	if !ok {
		return Object{}, false
	}
	for _, o := range readingsOf(key) {
		if !m.matches(o) {
			continue
		}
		o.HasOwner, o.IsTerminating = m.hasOwner, m.isTerminating
		// Calico stores its own resources as JSON, in the same layout but without managed fields.
		prefix := o.Resource.EtcdPrefix()
		if m.isProtobuf || m.hasManagedFields || prefix == DefaultPrefix || hasServer(prefix) {
			return o, true
		}
	}
	return Object{}, false
}

// identifyEncrypted has only the key to go by, in which the end of the prefix is ambiguous.
func identifyEncrypted(key string, hasServer func(string) bool) (_ Object, ok bool) {
	readings := readingsOf(key)
	for _, o := range readings {
		if prefix := o.Resource.EtcdPrefix(); prefix == DefaultPrefix || hasServer(prefix) {
			return o, true
		}
	}
	if len(readings) == 0 {
		return Object{}, false
	}
	// Without a running API server, assume a Secret or another built-in resource in a namespace.
	for _, o := range readings {
		if o.Namespace != "" && !strings.Contains(o.Resource.Path, "/") {
			return o, true
		}
	}
	return readings[0], true
}

// readingsOf returns the objects that a key can name, starting with the shortest prefix.
func readingsOf(key string) (readings []Object) {
	if !strings.HasPrefix(key, "/") {
		return nil
	}
	segmentsLeft := strings.Count(key, "/")
	for i := range len(key) {
		if key[i] != '/' {
			continue
		}
		segmentsLeft--
		if segmentsLeft >= maxSegments {
			continue
		}
		r, ok := ResourceOf(key[:i+1], key)
		namespace, name, isNamespaced := strings.Cut(key[len(r.KeyPrefix):], "/")
		if !isNamespaced {
			namespace, name = "", namespace
		}
		hasEmptySegment := name == "" || (isNamespaced && namespace == "")
		if ok && !hasEmptySegment && !strings.Contains(name, "/") {
			readings = append(readings, Object{Resource: r, Namespace: namespace, Name: name})
		}
	}
	return readings
}

// matches reports whether an API server would store an object with this metadata as o.
func (m metadata) matches(o Object) bool {
	// The API server's own records, such as the allocated ranges of addresses, have no name.
	isNamed := m.name == o.Name || (m.isProtobuf && m.name == "")
	if !isNamed || m.namespace != o.Namespace {
		return false
	}
	if _, isLegacy := legacyNames[o.Resource.Path]; isLegacy {
		return true
	}
	if group, _, hasGroup := strings.Cut(o.Resource.Path, "/"); hasGroup {
		return strings.HasPrefix(m.apiVersion, group+"/")
	}
	// The last letter can change, as in networkpolicies.
	stem := strings.ToLower(m.kind[:len(m.kind)-1])
	return m.isProtobuf || strings.HasPrefix(o.Resource.Path, stem)
}
