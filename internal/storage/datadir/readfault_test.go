package datadir

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/testutil/faultfs"
	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// TestFailedReadDecidesNothing checks that one failed read leaves every verdict about a directory
// as it is, or is returned as such.
func TestFailedReadDecidesNothing(t *testing.T) {
	identity := string(Identity{Cluster: 1, Member: 2, Complete: true}.encode())
	directories := map[string]map[string]string{
		"member": {"IDENTITY": identity, "state/CURRENT": "", "state/db-1/file": ""},
		"nested member": {
			"member/snap/kvorum/IDENTITY": identity, "member/snap/kvorum/state/db-1/file": "",
		},
		"mount points":  {"state/.keep": "", "log/lost+found/file": ""},
		"lost identity": {"state/db-1/file": ""},
		"import":        {unfinishedDir + "/IDENTITY": "", "state/db-1/file": ""},
	}
	verdicts := map[string]func(vfs.FS) (any, error){
		"Open": func(fs vfs.FS) (any, error) {
			d, err := Open(fs, "data")
			if err != nil {
				return nil, err
			}
			return d.Nested(), d.Close()
		},
		"Verify":         func(fs vfs.FS) (any, error) { return Verify(fs, "data", "") },
		"ReadIdentity":   func(fs vfs.FS) (any, error) { return ReadIdentity(fs, "data") },
		"CheckNew":       func(fs vfs.FS) (any, error) { return nil, CheckNew(fs, "data") },
		"CheckNoImport":  func(fs vfs.FS) (any, error) { return nil, CheckNoImport(fs, "data") },
		"CheckLogUnused": func(fs vfs.FS) (any, error) { return nil, CheckLogUnused(fs, "data", "") },
		"StatePath":      func(fs vfs.FS) (any, error) { return StatePath(fs, "data"), nil },
		"hasDatabase":    func(fs vfs.FS) (any, error) { return locate(fs, "data").hasDatabase() },
	}
	for kind, files := range directories {
		fs := vfs.NewMem()
		for path, text := range files {
			if err := createIfAbsent(fs, "data/"+path, text); err != nil {
				t.Fatal(err)
			}
		}
		for name, verdict := range verdicts {
			want := fmt.Sprint(verdict(fs))
			for fault := range faultfs.EachReadFault() {
				result, err := verdict(fault.On(fs))
				reported := diskerr.IsTemporary(err) && !errors.Is(err, ErrForeign) &&
					!errors.Is(err, ErrDamaged) && !errors.Is(err, ErrExists)
				if got := fmt.Sprint(result, err); got != want && !reported {
					t.Errorf("%s of %s after %v: got %s, expected %s", name, kind, fault.Err(), got,
						want)
				}
			}
		}
	}
}

func TestLockRemedy(t *testing.T) {
	for failure, want := range map[os.PathError]string{
		{Op: "lock", Err: syscall.ENOLCK}: "does not support file locks",
		{Op: "lock", Err: syscall.EIO}:    "check the disk",
		{Op: "open", Err: syscall.EACCES}: "make it writable",
		{Op: "open", Err: syscall.EDQUOT}: "raise the disk quota",
	} {
		err := lockError("data", &failure)
		if !errors.Is(err, ErrUnusable) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %q, expected %q", err, want)
		}
	}
}
