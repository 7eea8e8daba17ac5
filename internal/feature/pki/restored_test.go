package pki

import (
	"cmp"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

func TestRestoredRevocationsMustTakeEffect(t *testing.T) {
	t.Parallel()
	ca := certtest.NewAuthority(t, t.TempDir(), "ca")
	lists := ca.Revoke("backup", true, big.NewInt(7), big.NewInt(8))
	outdated := ca.Revoke("outdated", true, big.NewInt(7))
	newCA := certtest.NewAuthority(t, t.TempDir(), "new").File
	for name, c := range map[string]struct {
		ca, own, shared, disk string
		starts                bool
	}{
		"no list":           {ca: ca.File},
		"outdated own list": {ca: ca.File, own: outdated},
		"complete own list": {ca: ca.File, own: lists, starts: true},
		"shared list":       {ca: ca.File, shared: outdated, starts: true},
		"new CA":            {ca: newCA, starts: true},
		"no TLS":            {starts: true},
		"in service":        {ca: ca.File, disk: "d", starts: true},
	} {
		dataDir := filepath.Join(t.TempDir(), "data")
		options := &tlsconfig.Options{TrustedCAFile: c.ca, CRLFile: c.own}
		settings := Settings{SharedFile: c.shared, Ports: []Port{{Options: options}}}
		err := datadir.Make(vfs.Default, dataDir, func(dir *datadir.Dir) error {
			return dir.Write(datadir.Identity{Cluster: 1, Member: 1, Complete: true, Disk: c.disk})
		})
		path := restore.RevocationsPath(vfs.Default, dataDir)
		if err = cmp.Or(err, os.MkdirAll(filepath.Dir(path), 0o700)); err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(lists)
		if err != nil {
			t.Fatal(err)
		}
		certtest.Replace(t, path, text)
		err = settings.CheckRestored(vfs.Default, dataDir)
		if (err == nil) != c.starts || (err != nil && !strings.Contains(err.Error(), path)) {
			t.Errorf("%s: got %v", name, err)
		}
		inSnapshot, err := restore.Revocations(vfs.Default, dataDir)
		if err != nil {
			t.Fatal(err)
		}
		err = settings.CheckSnapshot(inSnapshot)
		if (err == nil) != c.starts && c.disk == "" {
			t.Errorf("%s, with --initial-snapshot: got %v", name, err)
		}
	}
}
