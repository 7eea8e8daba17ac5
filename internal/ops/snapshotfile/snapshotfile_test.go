package snapshotfile

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// testSnapshot returns the messages of a snapshot with n keys.
func testSnapshot(t *testing.T, n int64) []*pb.SnapshotResponse {
	t.Helper()
	w, err := etcdsnap.Prepare(etcdsnap.State{
		StorageVersion: "3.7.0", ClusterVersion: "3.7.0",
		Revisions: func(visit func(etcdsnap.Revision) error) error {
			for rev := int64(2); rev < n+2; rev++ {
				kv := &mvccpb.KeyValue{
					Key: fmt.Appendf(nil, "k%d", rev), Value: []byte("v"), CreateRevision: rev,
					ModRevision: rev, Version: 1,
				}
				if err := visit(etcdsnap.Revision{Main: rev, KV: kv}); err != nil {
					return err
				}
			}
			return nil
		},
	})
	var out []*pb.SnapshotResponse
	if err == nil {
		err = w.Stream(func(piece []byte, remaining int64) error {
			out = append(out, &pb.SnapshotResponse{
				Blob: bytes.Clone(piece), RemainingBytes: uint64(remaining), Version: "3.7.0",
			})
			return nil
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func streamOf(messages []*pb.SnapshotResponse, end error) Stream {
	return func() (*pb.SnapshotResponse, error) {
		if len(messages) == 0 {
			return nil, end
		}
		m := messages[0]
		messages = messages[1:]
		return m, nil
	}
}

func TestSnapshotIsSavedWholeOrNotAtAll(t *testing.T) {
	good := testSnapshot(t, 2000)
	var whole []byte
	for _, m := range good {
		whole = append(whole, m.Blob...)
	}
	broken := errors.New("connection lost")
	flipped := testSnapshot(t, 2000)
	flipped[0].Blob[9000] ^= 1
	huge := testSnapshot(t, 1)
	huge[0].RemainingBytes = 1 << 60
	for _, c := range []struct {
		name   string
		stream Stream
		want   string // in the error
	}{
		{"whole", streamOf(good, io.EOF), ""},
		{"nothing", streamOf(nil, io.EOF), "stream ended after 0 of 32 bytes"},
		{"no hash", streamOf(good[:len(good)-1], io.EOF), "stream ended after"},
		{"a part", streamOf(good[:1], io.EOF), "stream ended after"},
		{"an error", streamOf(good[:1], broken), broken.Error()},
		{"another byte", streamOf(flipped, io.EOF), "SHA-256"},
		{"no space", streamOf(huge, io.EOF), "not enough disk space"},
	} {
		path := filepath.Join(t.TempDir(), "FILE")
		if err := os.WriteFile(path, []byte("the last one"), 0o600); err != nil {
			t.Fatal(err)
		}
		saved, err := Save(c.stream, path, func(string, ...any) {})
		if left, err := os.ReadDir(filepath.Dir(path)); err != nil || len(left) != 1 {
			t.Errorf("%s: left %v, %v", c.name, left, err)
		}
		if c.want != "" {
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: got %v, want %q in it", c.name, err, c.want)
			}
			if text, err := os.ReadFile(path); string(text) != "the last one" || err != nil {
				t.Errorf("%s: the existing file now has %d bytes, %v", c.name, len(text), err)
			}
			continue
		}
		got, err2 := os.ReadFile(path)
		sum := sha256.Sum256(whole[:len(whole)-sha256.Size])
		if err != nil || err2 != nil || !bytes.Equal(got, whole) ||
			saved.SHA256 != fmt.Sprintf("%x", sum) || saved.SizeBytes != int64(len(whole)) {
			t.Errorf("%s: %+v, %v, %v", c.name, saved, err, err2)
		}
	}
}

// TestTwoSavesToOneFile runs a second save while the first is in progress. Both must succeed, and
// the file must be valid after each.
func TestTwoSavesToOneFile(t *testing.T) {
	path, show := filepath.Join(t.TempDir(), "FILE"), func(string, ...any) {}
	check := func(saved *Saved, err error) {
		t.Helper()
		got, readErr := os.ReadFile(path)
		sum := sha256.Sum256(got[:max(len(got)-sha256.Size, 0)])
		if err != nil || readErr != nil || saved.SHA256 != fmt.Sprintf("%x", sum) {
			t.Errorf("saved %+v, %v; the file has the hash %x, %v", saved, err, sum, readErr)
		}
	}
	first, messages := streamOf(testSnapshot(t, 2000), io.EOF), 0
	check(Save(func() (*pb.SnapshotResponse, error) {
		if messages++; messages == 2 {
			check(Save(streamOf(testSnapshot(t, 1000), io.EOF), path, show))
		}
		return first()
	}, path, show))
	if left, err := os.ReadDir(filepath.Dir(path)); err != nil || len(left) != 1 {
		t.Errorf("left %v, %v", left, err)
	}
}

// TestOnlyFilesAreReplaced checks that Save does not replace a path like /dev/stdout, even if it is
// redirected to a file. The test uses equivalent links in its own directory.
func TestOnlyFilesAreReplaced(t *testing.T) {
	dir := t.TempDir()
	nowhere := filepath.Join(dir, "no", "file")
	if _, err := Save(nil, nowhere, nil); err == nil || !strings.HasPrefix(err.Error(),
		"open "+nowhere+": ") || !strings.HasSuffix(err.Error(),
		": create the parent directory first") {
		t.Errorf("without its directory: %v", err)
	}
	socket := filepath.Join(dir, "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	file, err := os.Create(filepath.Join(dir, "redirected"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	paths := []string{dir, socket}
	for name, to := range map[string]string{
		"stdout": fmt.Sprintf("/proc/self/fd/%d", file.Fd()), "closed": "/proc/self/fd/99999",
		"mac": "/dev/fd/99999",
	} {
		link := filepath.Join(dir, name)
		if err := os.Symlink(to, link); err != nil {
			t.Fatal(err)
		}
		paths = append(paths, link)
	}
	for _, path := range paths {
		before, err := os.Lstat(path)
		if err != nil {
			t.Fatal(err)
		}
		_, err = Save(streamOf(testSnapshot(t, 1), io.EOF), path, func(string, ...any) {})
		after, statErr := os.Lstat(path)
		if err == nil || statErr != nil || !os.SameFile(before, after) {
			t.Errorf("%s: %v, %v", path, err, statErr)
		}
	}
}
