package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/cli/snapshotcmd"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/replica"
)

// writeSnapshot writes a snapshot file with n keys.
func writeSnapshot(t *testing.T, path string, n int64) {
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
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	err = w.Stream(func(piece []byte, _ int64) error {
		_, err := f.Write(piece)
		return err
	})
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}

func TestSnapshotStatusAndImport(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "FILE")
	writeSnapshot(t, file, 500)
	var status snapshotcmd.SnapshotStatus
	r := runLine(t, "", "snapshot", "status", file, "-o", "json")
	if err := json.Unmarshal([]byte(r.out), &status); err != nil || status.Revision != 501 ||
		status.Keys != 500 || status.Revisions != 500 || status.Version != "3.7.0" {
		t.Errorf("%+v: %+v, %v", r, status, err)
	}
	data := filepath.Join(dir, "data")
	expect(t, 0, []string{"snapshot", "restore", file, "--data-dir", data, "--bump-revision=0"},
		"500 revisions, 0 leases, 0 users and 0 roles into "+data+": revision 501")
	// A member reads a whole segment when it starts, so a larger one can exceed its memory budget.
	segments, err := filepath.Glob(filepath.Join(data, "*", "*.log"))
	if err != nil || len(segments) != 1 {
		t.Fatalf("got the Raft log segments %v (%v)", segments, err)
	}
	if info, err := os.Stat(segments[0]); err != nil || info.Size() != replica.DefaultSegmentBytes {
		t.Errorf("the Raft log segment does not have a member's usual size: %v (%v)", info, err)
	}
	if r := runLine(t, "", "snapshot", "restore", file, "--data-dir",
		data); r.status != exitUsage || !strings.Contains(r.errOut, "directory already exists") {
		t.Errorf("a second time: %+v", r)
	}
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		content []byte
		want    string
	}{
		"cut":         {b[:len(b)-5000], "has no integrity hash at its end"},
		"flipped":     {append([]byte{b[0] ^ 1}, b[1:]...), "corrupt"},
		"not a bbolt": {bytes.Repeat([]byte("x"), 8192), "is not an etcd snapshot"},
	} {
		if err := os.WriteFile(file, c.content, 0o600); err != nil {
			t.Fatal(err)
		}
		for _, args := range [][]string{
			{"snapshot", "status", file},
			{"snapshot", "restore", file, "--data-dir", filepath.Join(dir, "other")},
		} {
			r := runLine(t, "", args...)
			if r.status != exitFailure || !strings.Contains(r.errOut, c.want) ||
				!strings.Contains(r.errOut, file) || strings.Count(r.errOut, "\n") != 1 {
				t.Errorf("%s: %v: %+v", name, args, r)
			}
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "other")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a failed import left its directory behind: %v", err)
	}
}
