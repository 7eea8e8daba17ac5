package datadir

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

func TestCheckCreateNamesAMissingDirectory(t *testing.T) {
	mem := vfs.NewMem()
	check(t, mem.MkdirAll("/share", 0o700))
	check(t, CheckCreate(mem, "/share/backup"))
	denied := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate {
			return syscall.EACCES
		}
		return nil
	}))
	for dir, want := range map[string]string{
		"/share":        "a test write failed: ",
		"/share/backup": "/share/backup does not exist",
	} {
		err := CheckCreate(denied, dir)
		if !errors.Is(err, syscall.EACCES) || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", dir, err, want)
		}
	}
}
