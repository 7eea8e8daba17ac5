// Package hostbackup reads and writes the backup file of a group of package host. The file wraps a
// snapshot, which is opaque to this package, so it can be verified without the application.
// docs/internals/formats/host.md specifies the format.
//
// The package starts no goroutines.
package hostbackup
