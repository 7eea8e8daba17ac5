//go:build !unix

package etcddir

import (
	"io"
	"os"
)

// lockDatabase opens the database, which fails on these systems if etcd is using it.
func lockDatabase(path string) (io.Closer, error) { return os.Open(path) }

// lockSegment does nothing, because an open file could not be renamed on these systems.
func lockSegment(string) (io.Closer, error) { return io.NopCloser(nil), nil }
