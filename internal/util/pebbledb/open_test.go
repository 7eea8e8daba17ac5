package pebbledb

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

func TestCompactionsWaitForASuccessfulOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, compactions := vfs.NewMem(), 0
		opts := &pebble.Options{
			FS: disk, DisableWAL: true, DisableAutomaticCompactions: true,
			L0CompactionFileThreshold: 1,
			EventListener: &pebble.EventListener{
				CompactionBegin: func(pebble.CompactionInfo) { compactions++ },
			},
		}
		db, err := Open("db", opts)
		for i := 0; err == nil && i < 3; i++ {
			err = errors.Join(db.Set([]byte("key"), nil, pebble.NoSync), db.Flush())
		}
		if err != nil || db.Close() != nil {
			t.Fatal(err)
		}
		opts.DisableAutomaticCompactions = false
		opts.FS = errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if strings.HasSuffix(op.Path, ".dbtmp") { // the last file that Open writes
				return syscall.ENOSPC
			}
			return nil
		}))
		_, err = Open("db", opts)
		if synctest.Wait(); err == nil || compactions > 0 {
			t.Fatalf("on a full disk: %v, and %d compactions", err, compactions)
		}
		opts.FS = disk
		db, err = Open("db", opts)
		if synctest.Wait(); err != nil || db.Close() != nil || compactions == 0 {
			t.Fatalf("with free space: %v, and %d compactions", err, compactions)
		}
	})
}
