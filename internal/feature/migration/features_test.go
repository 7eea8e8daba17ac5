package migration

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/bbolt"

	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
)

// TestMigrationReportsDroppedQuotas migrates an etcd member whose database has the bucket that a
// restore from a Kvorum snapshot leaves behind.
func TestMigrationReportsDroppedQuotas(t *testing.T) {
	path := t.TempDir()
	from := filepath.Join("etcddir", "testdata", "3.7.3", etcddir.Name)
	if err := os.CopyFS(filepath.Join(path, etcddir.Name), os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	db, err := bbolt.Open(filepath.Join(path, etcddir.Name, "snap", "db"), 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucket([]byte("kvorum"))
		if err != nil {
			return err
		}
		return b.Put([]byte("features"),
			[]byte(`{"level":1,"quotas":[{"id":1,"prefix":"L2Ev","maxKeys":5}]}`))
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	var log strings.Builder
	p := Target{
		FS: vfs.Default, DataDir: path, Name: "a", Rules: defaults,
		Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
	if err := p.Prepare(); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(log.String(), "prefixes=[/a/]") {
		t.Errorf("no warning names the quota: %s", &log)
	}
}
