// Package kubeobject recognizes the objects that a Kubernetes API server stores, their keys, and
// whether they are being deleted. It does not validate them: any client can forge an object, so a
// caller must limit what it grants to one.
//
// The API server passes an object through up to three stages. Each puts its own prefix first:
//
//	encoding      "k8s\x00" for protobuf, "\xd9\xd9\xf7" for CBOR, and none for JSON
//	compression   "\x00k8s", with --storage-compression-config
//	encryption    "k8s:enc:", with --encryption-provider-config
//
// The state machine calls IsEncrypted and HasDeletionTimestamp, so their results must not change
// without a feature level. The state machine never decompresses an object. All functions are
// safe for concurrent use.
package kubeobject
