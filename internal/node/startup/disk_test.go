package startup

import (
	"fmt"
	"io/fs"
	"syscall"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/server"
	"github.com/kvorum/kvorum/internal/server/handshake"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/raftlog"
)

func TestIsDamage(t *testing.T) {
	failed := func(kind error, errno syscall.Errno) error {
		return fmt.Errorf("%w: %w", kind, &fs.PathError{Op: "open", Path: "file", Err: errno})
	}
	for _, err := range []error{
		datadir.ErrDamaged, raftlog.ErrDamaged, store.ErrDamaged, server.ErrWiped,
		failed(raftlog.ErrBroken, syscall.ENOENT), core.ErrLogMismatch,
	} {
		if !IsDamage(fmt.Errorf("open: %w", err)) {
			t.Errorf("%v is not damage", err)
		}
	}
	for _, err := range []error{
		nil, datadir.ErrNewer, datadir.ErrInUse, datadir.ErrForeign, datadir.ErrLogElsewhere,
		store.ErrNewerFormat, raftlog.ErrNewerFormat, raftlog.ErrForeign, server.ErrRemoved,
		handshake.ErrLeftBehind, replica.ErrBroken, failed(raftlog.ErrBroken, syscall.ENOSPC),
		failed(raftlog.ErrBroken, syscall.EIO), failed(store.ErrDamaged, syscall.EACCES),
		failed(datadir.ErrUnusable, syscall.ENOENT),
		fmt.Errorf("%w: %w", store.ErrDamaged, ErrNotRepaired),
		fmt.Errorf("%w: apply entries 4-5: key \"entries are missing\"", replica.ErrBroken),
	} {
		if IsDamage(err) {
			t.Errorf("%v is damage", err)
		}
	}
}
