package kubetest

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
)

// Protobuf returns a built-in object as an API server stores it. uid distinguishes its versions.
func Protobuf(kind, namespace, name, uid string) string {
	typeMeta := field(1, "v1") + field(2, kind)
	metadata := field(1, name) + field(3, namespace) + field(5, uid)
	return "k8s\x00" + field(1, typeMeta) + field(2, field(1, metadata))
}

// JSON returns a custom resource as an API server stores it. moreMetadata has further fields, each
// after a comma.
func JSON(apiVersion, kind, namespace, name, moreMetadata string) string {
	return fmt.Sprintf(`{"apiVersion":%q,"kind":%q,"metadata":{"creationTimestamp":`+
		`"2026-01-01T00:00:00Z","name":%q,"namespace":%q,"uid":"1"%s}}`,
		apiVersion, kind, name, namespace, moreMetadata)
}

func field(number protowire.Number, value string) string {
	tag := protowire.AppendTag(nil, number, protowire.BytesType)
	return string(protowire.AppendString(tag, value))
}
