//go:build !linux

package disk

import "github.com/cockroachdb/pebble/v2/vfs"

func readDirect(f vfs.File, b []byte, offset int64) (int, error) { return f.ReadAt(b, offset) }
