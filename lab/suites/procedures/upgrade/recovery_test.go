package upgrade

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/kvorum/kvorum/lab/harness"
)

// This file has the situations in which a script brings back a member's data.

// restoredDataVolume restores the data directory alone, from before the member's last start.
func restoredDataVolume(t *testing.T, v version) string {
	s := newSingle(t, v, "--wal-dir="+t.TempDir())
	m, backup := s.member, filepath.Join(t.TempDir(), "data.tar")
	s.Start(m)
	s.client("put", "k", "old")
	s.Stop(m)
	harness.RunIn(t, m.Dir, "tar", "-cf", backup, ".")
	s.Start(m)
	s.client("put", "k", "good")
	s.Stop(m)
	must(t, errors.Join(os.RemoveAll(m.Dir), os.Mkdir(m.Dir, 0o700)))
	harness.RunIn(t, m.Dir, "tar", "-xf", backup)
	return s.restart()
}

// supersededCopy empties a data directory with "rm -r DIR/*", and tries a recovery. That must fail,
// so that a script continues with its latest snapshot.
func supersededCopy(t *testing.T, v version) string {
	s := newSingle(t, v)
	m, backup := s.member, filepath.Join(t.TempDir(), "backup.db")
	s.Start(m)
	s.client("snapshot", "save", backup)
	s.Stop(m)
	peers := "--initial-cluster=" + m.Name + "=" + m.PeerURL()
	for _, args := range [][]string{
		{"set-aside", m.Dir},
		{"snapshot", "restore", backup, "--name=" + m.Name, "--data-dir=" + m.Dir, peers},
	} {
		_, err := s.run(args...)
		must(t, err)
	}
	s.Start(m)
	s.client("put", "k", "newer")
	s.Stop(m)
	harness.RunIn(t, m.Dir, "sh", "-c", "rm -r ./*")
	_, err := s.run(append([]string{"recover", "--yes"}, m.EtcdArgs()...)...)
	return exitStatus(t, err)
}

// spooledSnapshots saves two clusters in turn to one path, and returns the number of files left.
func spooledSnapshots(t *testing.T, v version) string {
	spool, clusters := t.TempDir(), []single{newSingle(t, v), newSingle(t, v)}
	for _, s := range clusters {
		s.StartReady(s.member)
		s.client("put", "k", "value")
	}
	for range 4 {
		for _, s := range clusters {
			s.client("snapshot", "save", filepath.Join(spool, "upload.db"))
		}
	}
	files, err := os.ReadDir(spool)
	must(t, err)
	return strconv.Itoa(len(files))
}
