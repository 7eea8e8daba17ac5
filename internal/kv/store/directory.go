package store

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"

	"github.com/kvorum/kvorum/internal/raft/statedir"
	"github.com/kvorum/kvorum/internal/util/disk"
)

const (
	currentFile = statedir.CurrentFile
	stagedFile  = statedir.StagedFile
	dbPrefix    = statedir.DBPrefix
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// dbName returns the name of the n-th database. Each installed snapshot increases n.
func dbName(n int) string { return fmt.Sprintf("%s%06d", dbPrefix, n) }

// dbNumber is the inverse of dbName. It rejects any other spelling of the number, so that the store
// never deletes a directory that it has not created.
func dbNumber(name string) (int, error) {
	digits, ok := strings.CutPrefix(name, dbPrefix)
	n, err := strconv.Atoi(digits)
	isCanonical := ok && err == nil && dbName(n) == name
	if !isCanonical || n < 1 {
		return 0, fmt.Errorf("invalid database directory name %q", name)
	}
	return n, nil
}

func (o Options) files() statedir.Dir { return statedir.Dir{FS: o.FS, Path: o.Dir} }

func (o Options) join(name string) string { return o.files().Join(name) }

func (o Options) syncDir() error { return disk.SyncDir(o.FS, o.Dir) }

// databases returns the names of all databases in ascending order.
func (o Options) databases() ([]string, error) {
	names, err := o.FS.List(o.Dir)
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	isOtherFile := func(name string) bool {
		_, nameErr := dbNumber(name)
		return nameErr != nil
	}
	return slices.DeleteFunc(names, isOtherFile), nil
}

// removeObsolete discards all databases except the current and the staged one. It also removes
// STAGED if that file names the current database. current is "" if there is none yet.
func (o Options) removeObsolete(current string) error {
	staged, err := o.readStaged()
	if err != nil {
		return err
	}
	// Install replaces CURRENT and then removes STAGED, so a crash can come in between.
	isInstalled := staged.name != "" && staged.name == current
	if isInstalled {
		if err := o.files().Unstage(); err != nil {
			return fmt.Errorf("failed to clean up after an interrupted snapshot installation: %w",
				err)
		}
	}
	names, err := o.databases()
	if err != nil {
		return err
	}
	for _, name := range names {
		if name == current || name == staged.name {
			continue
		}
		if err := o.discard(name); err != nil {
			return fmt.Errorf("failed to remove an obsolete database: %w", err)
		}
	}
	return nil
}
