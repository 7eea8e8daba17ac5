package stored

import (
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// Object is one stored version of an object.
type Object struct {
	Ref Ref
	unstructured.Unstructured
	// Unknown has the nonzero protobuf fields that a later release of Kubernetes has added. They
	// are missing from the content, but Encode sends them.
	Unknown string

	// original is the stored protobuf message, and known is what the built-in types make of it.
	// Both are nil if nothing was lost.
	original, known []byte
}

// Version returns the API version in which the object was stored, without its group.
func (o *Object) Version() string { return o.GroupVersionKind().Version }

// IsTerminating reports whether the deletion of an object has begun.
func IsTerminating(o metav1.Object) bool { return o.GetDeletionTimestamp() != nil }

// IsEphemeral reports whether all objects of a resource describe running processes.
func IsEphemeral(resource schema.GroupResource) bool {
	switch resource.String() {
	case "events", "leases.coordination.k8s.io", "leasecandidates.coordination.k8s.io",
		"podcertificaterequests.certificates.k8s.io":
		return true
	}
	return false
}

// IsRebuilt reports whether controllers derive the object from others. A restored copy would
// describe processes that have ended, or would be a duplicate.
func (o *Object) IsRebuilt() bool {
	switch o.Ref.Resource.String() {
	case "pods":
		return metav1.GetControllerOf(o) != nil
	case "endpoints":
		return o.GetLabels()["endpoints.kubernetes.io/managed-by"] == "endpoint-controller" ||
			HasManager(o, "kube-controller-manager") // releases before 1.33 set no label
	case "endpointslices.discovery.k8s.io":
		return strings.HasSuffix(o.GetLabels()["endpointslice.kubernetes.io/managed-by"], ".k8s.io")
	case "ipaddresses.networking.k8s.io":
		return o.GetLabels()["ipaddress.kubernetes.io/managed-by"] == "ipallocator.k8s.io"
	case "configmaps":
		return o.Ref.Name == "kube-root-ca.crt"
	}
	return IsEphemeral(o.Ref.Resource)
}
