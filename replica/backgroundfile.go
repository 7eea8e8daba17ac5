package replica

import (
	"bytes"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/util/durable"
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

// runSave writes the newest content until none is left to write.
func (f *backgroundFile) runSave() {
	for again := true; again; {
		if data := f.unsaved.Swap(nil); data != nil {
			f.write(*data)
		}
		f.saving.Store(false)
		again = f.unsaved.Load() != nil && f.saving.CompareAndSwap(false, true)
	}
}

func (f *backgroundFile) write(data []byte) {
	cfg := &f.member.cfg
	path := cfg.FS.PathJoin(cfg.Dir, f.name)
	if err := durable.Replace(cfg.FS, path, bytes.NewReader(data)); err != nil {
		cfg.Logger.Warn("failed to save a file next to the Raft log", "path", path, "error", err)
	}
}
