// Package place opens the storage backend of an archive from its location: a directory,
// file:///path or s3://bucket/prefix. It can encrypt the objects with age.
//
// The package starts no goroutines, and sends no request to a bucket until the store is
// used. docs/operations/backup-and-restore.md describes the URL parameters and the credential
// sources.
package place
