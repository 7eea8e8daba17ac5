package faultfs

import (
	"errors"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestConcurrentOperationsDoNotDeadlock fails by timeout; see exclusiveFS.
func TestConcurrentOperationsDoNotDeadlock(t *testing.T) {
	c := NewCutter(0)
	c.Set(func(*vfs.MemFS, string) {})
	fs := c.FS()
	var running sync.WaitGroup
	for _, name := range []string{"a", "b", "c", "d"} {
		running.Go(func() {
			for range 3000 {
				lock, err := fs.Lock(name)
				if err == nil {
					err = errors.Join(lock.Close(), fs.Link(name, name+"2"), fs.Remove(name+"2"))
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	running.Wait()
}
