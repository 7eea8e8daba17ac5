//go:build !unix

package datadir

import "github.com/cockroachdb/pebble/v2/vfs"

// chownToDirOwner does nothing, because files inherit the permissions of their directory here.
func chownToDirOwner(vfs.FS, string) {}

func chownLike(vfs.FS, string, string, ...string) {}
