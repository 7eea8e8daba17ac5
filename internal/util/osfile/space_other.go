//go:build !linux

package disk

import "github.com/cockroachdb/pebble/v2/vfs"

func privilegedFreeBytes(string, vfs.DiskUsage) uint64 { return 0 }
