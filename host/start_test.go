package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"reflect"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc/test/bufconn"

	"github.com/kvorum/kvorum/replica"
)

// echo is a stateless state machine that returns its commands.
type echo struct{}

func (echo) Apply(command []byte) ([]byte, error) {
	if len(command) > 0 && command[0] == '!' {
		return nil, errors.New("no")
	}
	return bytes.Clone(command), nil
}
func (echo) Snapshot(w io.Writer) error { _, err := w.Write([]byte("state")); return err }
func (echo) Restore(r io.Reader) error {
	if b, err := io.ReadAll(r); err != nil || string(b) != "state" {
		return fmt.Errorf("%q, %v", b, err)
	}
	return nil
}

// openAndClose bootstraps or restarts a single-member group and closes it.
func openAndClose(fs vfs.FS, state State) error {
	m, err := Open(Config{
		ID: "a", Address: "a:1", DataDir: "data", Bootstrap: true, State: state,
		FS: fs, Listener: bufconn.Listen(1 << 10), Logger: slog.New(slog.DiscardHandler),
		Dial:   func(context.Context, string) (net.Conn, error) { return nil, io.EOF },
		Limits: replica.Limits{SegmentBytes: 64 << 10},
	})
	if err != nil {
		return err
	}
	return m.Close()
}

// TestMissingStateIsNotRecreated checks that Open changes nothing if the state file is missing, so
// that restoring the file recovers the member.
func TestMissingStateIsNotRecreated(t *testing.T) {
	for file, state := range map[string]State{
		"state":   InMemory(echo{}),
		"CURRENT": OnDisk(func(*Batch, []byte) ([]byte, error) { return nil, nil }),
	} {
		fs, path := vfs.NewMem(), "data/a/state/"+file
		if err := errors.Join(openAndClose(fs, state), fs.Rename(path, "aside")); err != nil {
			t.Fatal(err)
		}
		before := filesBelow(t, fs, "data/a/state")
		err := openAndClose(fs, state)
		if err == nil || !strings.Contains(err.Error(), "is missing") ||
			!reflect.DeepEqual(before, filesBelow(t, fs, "data/a/state")) {
			t.Errorf("without %s: got %v, or files were changed", file, err)
		}
		if err := errors.Join(fs.Rename("aside", path), openAndClose(fs, state)); err != nil {
			t.Errorf("with %s again: %v", file, err)
		}
	}
}

// TestInterruptedFirstStart simulates a power loss after each rename during a bootstrap. The next
// start must succeed.
func TestInterruptedFirstStart(t *testing.T) {
	open := func(fs vfs.FS) error { return openAndClose(fs, InMemory(echo{})) }
	mem := vfs.NewCrashableMem()
	var crashed []*vfs.MemFS
	err := open(&renames{FS: mem, after: func() {
		crashed = append(crashed, mem.CrashClone(vfs.CrashCloneCfg{}))
	}})
	if err != nil || len(crashed) < 3 {
		t.Fatalf("%d files were renamed: %v", len(crashed), err)
	}
	for i, fs := range crashed {
		if err := errors.Join(open(fs), open(fs)); err != nil {
			t.Errorf("after file %d: %v", i, err)
		}
	}
}

// renames calls after following each rename.
type renames struct {
	vfs.FS
	after func()
}

func (r *renames) Rename(from, to string) error {
	err := r.FS.Rename(from, to)
	r.after()
	return err
}

func (r *renames) Unwrap() vfs.FS { return r.FS }

// filesBelow returns the contents of all files, by path.
func filesBelow(t *testing.T, fs vfs.FS, dirs ...string) map[string][]byte {
	files := map[string][]byte{}
	for ; len(dirs) > 0; dirs = dirs[1:] {
		if names, err := fs.List(dirs[0]); err == nil { // otherwise it is a file
			for _, name := range names {
				dirs = append(dirs, fs.PathJoin(dirs[0], name))
			}
			continue
		}
		f, err := fs.Open(dirs[0])
		if err != nil {
			t.Fatal(err)
		}
		files[dirs[0]], err = io.ReadAll(f)
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
	}
	return files
}
