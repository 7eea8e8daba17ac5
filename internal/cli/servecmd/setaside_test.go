package servecmd

import (
	"errors"
	"io"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/feature/logical"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/storage/datadir"
)

func TestRunningLogicalClusterIsNotSetAside(t *testing.T) {
	c, e := conflictCommand{keep: "a"}, logical.Entry{ID: 1, Name: "shop"}
	c.dataDir = t.TempDir()
	clusters := filepath.Join(c.dataDir, datadir.ClustersDir)
	running, err := datadir.Open(vfs.Default, filepath.Join(clusters, e.BackupName(), "1"))
	if err != nil {
		t.Fatal(err)
	}
	defer running.Close()
	id := datadir.Identity{Cluster: 1, Member: 1, Complete: true}
	if err := errors.Join(running.Write(id), e.Reserve(vfs.Default, clusters)); err != nil {
		t.Fatal(err)
	}
	r := &conflictResult{Sides: []memberops.Side{{Members: []string{"a"}, Leader: "a"}}}
	if err := c.setAside(nil, nil, io.Discard, r, nil); !errors.Is(err, datadir.ErrInUse) {
		t.Errorf("got %v, want %v", err, datadir.ErrInUse)
	}
}
