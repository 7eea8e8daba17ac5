package divergetest

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/storage/datadir"
)

// Change converts a short value to upper case, in the database of a stopped member.
func Change(dataDir, value string) (err error) {
	pattern := filepath.Join(datadir.StatePath(vfs.Default, dataDir), "*", "MANIFEST-*")
	manifests, _ := filepath.Glob(pattern)
	if len(manifests) == 0 {
		return fmt.Errorf("no file matches %s", pattern)
	}
	options := &pebble.Options{DisableWAL: true, Logger: quiet{pebble.DefaultLogger}}
	db, err := pebble.Open(filepath.Dir(manifests[0]), options)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Flush(), db.Close()) }()
	records, err := db.NewIter(nil)
	if err != nil {
		return err
	}
	defer records.Close()
	old := []byte(value)
	for records.First(); records.Valid(); records.Next() {
		if bytes.Contains(records.Value(), old) {
			changed := bytes.ReplaceAll(records.Value(), old, bytes.ToUpper(old))
			return db.Set(records.Key(), changed, pebble.NoSync)
		}
	}
	return fmt.Errorf("the database in %s does not contain %q", dataDir, value)
}

type quiet struct{ pebble.Logger }

func (quiet) Infof(string, ...any) {}
