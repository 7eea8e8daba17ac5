package replica

import (
	"bytes"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// backgroundFile is a small file in the log's directory that is replaced without blocking the
// caller. Of several contents in quick succession, only the last is certain to be written.
type backgroundFile struct {
	member  *Member
	name    string
	unsaved atomic.Pointer[[]byte]
	saving  atomic.Bool // runSave is running
}

func (f *backgroundFile) save(data []byte) {
	f.unsaved.Store(&data)
	if f.saving.CompareAndSwap(false, true) {
		f.member.running.Go(f.runSave)
	}
}

// runSave writes the newest content until none is left to write. It retries a failed write until
// the member stops.
func (f *backgroundFile) runSave() {
	backoff := wait.Backoff{Min: time.Second, Max: 10 * time.Second}
	for again := true; again; {
		if data := f.unsaved.Swap(nil); data != nil && !f.write(*data) {
			select {
			case <-time.After(backoff.Next()):
				f.unsaved.CompareAndSwap(nil, data)
			case <-f.member.stop:
			}
		}
		f.saving.Store(false)
		again = f.unsaved.Load() != nil && f.saving.CompareAndSwap(false, true)
	}
}

func (f *backgroundFile) write(data []byte) (saved bool) {
	cfg := &f.member.cfg
	path := cfg.FS.PathJoin(cfg.Dir, f.name)
	err := disk.Replace(cfg.FS, path, bytes.NewReader(data))
	if err != nil {
		cfg.Logger.Warn("failed to save a file next to the Raft log", "path", path, "error", err)
	}
	return err == nil
}
