// Package snapshotfile saves a member's snapshot stream to a file, atomically and durably, and
// opens such files. Package etcdsnap implements the file format.
package snapshotfile
