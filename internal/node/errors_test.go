package node

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// TestSharedURLIsUsageError checks the error's kind, which stops a service manager from restarting
// the member with the same invalid list.
func TestSharedURLIsUsageError(t *testing.T) {
	err := openError("d", fmt.Errorf("open: %w", member.ErrSharedURL))
	if !errors.As(err, new(*usage.Error)) {
		t.Errorf("%v is not a usage error", err)
	}
}

func TestReadOnlyPathNamesItsFlag(t *testing.T) {
	for path, flag := range map[string]string{
		"/var/data/log": "--data-dir", "/var": "--data-dir", "/var/data-wal/log": "--wal-dir",
	} {
		err := openError("/var/data", &fs.PathError{Op: "mkdir", Path: path, Err: syscall.EROFS})
		if !strings.HasSuffix(err.Error(), flag) {
			t.Errorf("%s: %v", path, err)
		}
	}
}
