package memberspb

import "google.golang.org/protobuf/encoding/protowire"

// The fields that Kvorum adds to StatusResponse. Two equal numbers fail to compile here.
var _ = map[protowire.Number]bool{
	archiveField: true, versionField: true, featuresField: true, warningField: true,
	migrationField: true, witnessField: true, disconnectedField: true, auditedField: true,
	historyField: true, transfersField: true,
	150: true, // the facts of package health
}
