package kubeobject

import (
	"bytes"
	"encoding/json"
)

// Further protobuf fields: those of runtime.Unknown, of its TypeMeta, and of ObjectMeta.
const (
	typeMetaField        = 1
	apiVersionField      = 1
	kindField            = 2
	nameField            = 1
	namespaceField       = 3
	ownerReferencesField = 13
)

// metadata has the fields of an object that identify it. kind is never empty.
type metadata struct {
	apiVersion, kind, namespace, name string
	isProtobuf, isTerminating         bool
	hasOwner, hasManagedFields        bool
}

// readMetadata returns the metadata of an unencrypted value, if an API server may have stored it.
func readMetadata(value []byte) (_ metadata, ok bool) {
	value = Decompress(value)
	if bytes.HasPrefix(value, []byte(protobufPrefix)) {
		return readProtobufMetadata(value)
	}
	// This keeps the parsers away from nearly all values of other applications.
	if !bytes.Contains(value, []byte("creationTimestamp")) {
		return metadata{}, false
	}
	if item, ok := bytes.CutPrefix(value, []byte(cborPrefix)); ok {
		return readMapMetadata(item, cborFields, cborText)
	}
	return readMapMetadata(json.RawMessage(value), jsonFields, jsonText)
}

func readProtobufMetadata(object []byte) (_ metadata, ok bool) {
	envelope := object[len(protobufPrefix):]
	typeMeta := fieldOf(envelope, typeMetaField)
	objectMeta := fieldOf(fieldOf(envelope, rawField), metadataField)
	m := metadata{
		apiVersion:    string(fieldOf(typeMeta, apiVersionField)),
		kind:          string(fieldOf(typeMeta, kindField)),
		namespace:     string(fieldOf(objectMeta, namespaceField)),
		name:          string(fieldOf(objectMeta, nameField)),
		isProtobuf:    true,
		hasOwner:      len(fieldOf(objectMeta, ownerReferencesField)) > 0,
		isTerminating: HasDeletionTimestamp(object),
	}
	return m, m.kind != ""
}

// readMapMetadata reads an object in JSON or CBOR, given the decoders of a map and of a string.
func readMapMetadata[Item ~[]byte](
	object Item, fields func(Item) map[string]Item, text func(Item) string,
) (_ metadata, ok bool) {
	top := fields(object)
	meta := fields(top["metadata"])
	m := metadata{
		apiVersion: text(top["apiVersion"]), kind: text(top["kind"]),
		namespace: text(meta["namespace"]), name: text(meta["name"]),
		hasOwner: meta["ownerReferences"] != nil, hasManagedFields: meta["managedFields"] != nil,
		isTerminating: text(meta["deletionTimestamp"]) != "",
	}
	// A manifest has no UID yet. A copy of a live object has a resource version, which the API
	// server removes before it stores the object.
	isStored := text(meta["uid"]) != "" && text(meta["resourceVersion"]) == ""
	return m, isStored && m.apiVersion != "" && m.kind != ""
}

// jsonFields returns the fields of a JSON object, or nil for anything else.
func jsonFields(item json.RawMessage) (fields map[string]json.RawMessage) {
	if json.Unmarshal(item, &fields) != nil {
		return nil
	}
	return fields
}

// jsonText returns a JSON string, or "" for anything else.
func jsonText(item json.RawMessage) (text string) {
	if json.Unmarshal(item, &text) != nil {
		return ""
	}
	return text
}
