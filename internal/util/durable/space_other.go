//go:build !linux

package durable

import "github.com/cockroachdb/pebble/v2/vfs"

func privilegedFreeBytes(string, vfs.DiskUsage) uint64 { return 0 }
