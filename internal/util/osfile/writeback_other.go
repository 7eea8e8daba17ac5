//go:build !linux

package osfile

import "os"

func startWriteback(*os.File, int64, int64) {}
