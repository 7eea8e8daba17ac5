package host

import (
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestCrashWhileLocking deadlocks with the Lock method of vfs.MemFS.
func TestCrashWhileLocking(t *testing.T) {
	const rounds = 20000
	disk := vfs.NewCrashableMem()
	first, second := Config{FS: disk}.withDefaults().FS, Config{FS: disk}.withDefaults().FS
	var crashes sync.WaitGroup
	defer crashes.Wait()
	crashes.Go(func() {
		for range rounds {
			disk.CrashClone(vfs.CrashCloneCfg{})
		}
	})
	for range rounds {
		lock, err := first.Lock("LOCK")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := second.Lock("LOCK"); err == nil {
			t.Fatal("two members have locked one directory")
		}
		_ = lock.Close()
	}
}
