// Package tempfs provides a file system for large temporary data that cannot outlive the process,
// however it exits. The directory tree is in memory. The contents are in files below os.TempDir
// that are unlinked as soon as they are created. Nothing is durable.
//
// The package starts no goroutines.
package tempfs
