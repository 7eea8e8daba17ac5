package disk

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func unsupported(uintptr, int16) error { return unix.EINVAL }

var methods = map[string][]LockMethod{
	"flock": {Flock}, "OFD": {OFD, POSIX}, "fallback": {unsupported, Flock},
}

func mustOpen(t *testing.T, path string, flags int, methods []LockMethod) io.Closer {
	t.Helper()
	l, err := OpenLocked(path, flags, methods...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// TestConflicts checks that only shared locks are compatible.
func TestConflicts(t *testing.T) {
	for name, methods := range methods {
		for _, first := range []int{os.O_RDONLY, os.O_RDWR} {
			for _, second := range []int{os.O_RDONLY, os.O_RDWR} {
				path := filepath.Join(t.TempDir(), "lock")
				if err := os.WriteFile(path, nil, 0o600); err != nil {
					t.Fatal(err)
				}
				mustOpen(t, path, first, methods)
				if first == os.O_RDONLY && second == os.O_RDONLY {
					mustOpen(t, path, second, methods)
				} else if _, err := OpenLocked(path, second, methods...); !errors.Is(err,
					ErrLocked) {
					t.Errorf("%s, flags %d and %d: %v", name, first, second, err)
				}
			}
		}
	}
}

// TestCloseWithInheritedDescriptor checks that Close releases a lock while a duplicate of its
// descriptor is open, as in a child process that has not called exec yet.
func TestCloseWithInheritedDescriptor(t *testing.T) {
	for name, methods := range methods {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "lock")
			l := mustOpen(t, path, os.O_RDWR|os.O_CREATE, methods)
			inherited, err := unix.Dup(int(l.(*lock).file.Fd()))
			if err != nil {
				t.Fatal(err)
			}
			defer unix.Close(inherited)
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
			mustOpen(t, path, os.O_RDWR, methods)
		})
	}
}

// TestUnsupported checks that OpenLocked fails if no method is supported.
func TestUnsupported(t *testing.T) {
	_, err := OpenLocked(filepath.Join(t.TempDir(), "lock"), os.O_RDWR|os.O_CREATE, unsupported)
	if !errors.Is(err, unix.EINVAL) {
		t.Errorf("got %v, want %v", err, unix.EINVAL)
	}
}
