package logical

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/replica/group"
)

// files is the directory of a machine's logical clusters:
//
//	NAME-ID.json   the entry
//	NAME-ID/N/     data directories, numbered from 1; the highest is in use
//	DRAINED        the machine's copy of the drainList
//	FORMER_NAME    the machine's former name, until the entries have the new one
//	UNCONFIRMED    see datadir.UnconfirmedFile
//	.tmp/          uploads, and directories that are being deleted
//
// A member that failed may still have open files, so its replacement gets a new path.
type files struct {
	fs  vfs.FS
	dir string
}

func filesIn(fsys vfs.FS, dataDir string) files {
	return files{fsys, fsys.PathJoin(dataDir, datadir.ClustersDir)}
}

const (
	tempDir = ".tmp"
	// maxEntryFileBytes limits what is read of an entry's file.
	maxEntryFileBytes = 64 << 10
)

var clusterFile = textutil.Regexp(`^[a-z0-9-]+-([0-9a-f]{1,16})(\.json)?$`)

// entryFile is the content of an entry's file.
type entryFile struct {
	Entry json.RawMessage `json:"entry"`
	// CRC is the CRC-32 of Entry.
	CRC uint32 `json:"crc"`
	// Erase is set if this machine may delete the cluster's data.
	Erase bool `json:"erase,omitempty"`
	// KeepUntil is stored.keepUntil.
	KeepUntil time.Time `json:"keepUntil,omitzero"`
	// Pending is stored.pending, and RecoveredBy stored.recoveredBy.
	Pending     bool           `json:"pending,omitempty"`
	RecoveredBy group.MemberID `json:"recoveredBy,omitempty"`
}

// stored is an entry as a machine has it on disk.
type stored struct {
	*Entry
	erase bool
	// keepUntil counts Entry.Keep from when this machine received the deletion, because its member
	// may have acknowledged writes until then. It is zero if the machine has no data.
	keepUntil time.Time
	// pending is set for the entry of a recovery until the catalog has it. The cluster does not run
	// meanwhile, because nothing has stopped its former members.
	pending bool
	// recoveredBy is the root's member for which a pending entry was written.
	recoveredBy group.MemberID
}

// entryPaths returns the files of the entries, by cluster ID.
func (f files) entryPaths() (map[uint64]string, error) {
	names, err := f.list(f.dir)
	paths := make(map[uint64]string)
	for _, name := range names {
		if match := clusterFile().FindStringSubmatch(name); match != nil && match[2] != "" {
			id, _ := strconv.ParseUint(match[1], 16, 64) // matched above
			paths[id] = f.fs.PathJoin(f.dir, name)
		}
	}
	return paths, err
}

// load reads all entries. unreadable has the errors of the other files, by cluster ID.
func (f files) load() (all []stored, unreadable map[uint64]error, err error) {
	paths, err := f.entryPaths()
	unreadable = make(map[uint64]error)
	for _, id := range slices.Sorted(maps.Keys(paths)) {
		if s, err := f.read(paths[id]); err != nil {
			unreadable[id] = fmt.Errorf("failed to read %s: %w", paths[id], err)
		} else {
			all = append(all, s)
		}
	}
	return all, unreadable, err
}

func (f files) read(path string) (stored, error) {
	data, err := f.readFile(path)
	if err != nil {
		return stored{}, err
	}
	return decodeEntryFile(data)
}

func (f files) readFile(path string) ([]byte, error) {
	file, err := disk.Rereading(f.fs).Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, maxEntryFileBytes))
}

func (f files) drainsPath() string { return f.fs.PathJoin(f.dir, "DRAINED") }

func (f files) loadDrains(into *drainList) error {
	data, err := f.readFile(f.drainsPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return cmp.Or(err, into.decode(data))
}

func decodeEntryFile(data []byte) (stored, error) {
	var content entryFile
	if err := json.Unmarshal(data, &content); err != nil {
		return stored{}, err
	}
	if crc32.ChecksumIEEE(content.Entry) != content.CRC {
		return stored{}, errors.New("checksum mismatch")
	}
	e, err := decodeEntry(content.Entry)
	return stored{e, content.Erase, content.KeepUntil, content.Pending, content.RecoveredBy}, err
}

// save durably replaces the file of an entry.
func (f files) save(s stored) error {
	entry := []byte(encode(s.Entry))
	if err := f.saveJSON(f.clusterDir(s.Entry)+".json", entryFile{
		entry, crc32.ChecksumIEEE(entry), s.erase, s.keepUntil, s.pending, s.recoveredBy,
	}); err != nil {
		return fmt.Errorf("failed to save the entry of logical cluster %s: %w", s.Name, err)
	}
	return nil
}

func (f files) saveJSON(path string, content any) error {
	if _, missing := f.fs.Stat(path); missing != nil { // only for the first save
		if err := disk.MakeDir(f.fs, f.dir); err != nil {
			return err
		}
	}
	return disk.Replace(f.fs, path, strings.NewReader(encode(content)))
}

func (f files) clusterDir(e *Entry) string { return f.fs.PathJoin(f.dir, e.dirName()) }

func (f files) dataDir(e *Entry, number int) string {
	return f.fs.PathJoin(f.clusterDir(e), strconv.Itoa(number))
}

// numbers returns the numbers of a cluster's data directories in ascending order.
func (f files) numbers(e *Entry) ([]int, error) {
	names, err := f.list(f.clusterDir(e))
	var numbers []int
	for _, name := range names {
		if n, err := strconv.Atoi(name); err == nil && n > 0 {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers, err
}

// memberDir is Entry.MemberDir.
func (f files) memberDir(e *Entry) (string, error) {
	numbers, err := f.numbers(e)
	if len(numbers) == 0 || !datadir.HasMember(f.fs, f.dataDir(e, slices.Max(numbers))) {
		return "", err
	}
	return f.dataDir(e, slices.Max(numbers)), err
}

// hasCopy reports whether this machine has the files of a member of a deleted cluster.
func (f files) hasCopy(e *Entry) bool {
	dir, _ := f.memberDir(e) // a run reports the error
	if dir == "" {
		return false
	}
	id, err := datadir.ReadIdentity(f.fs, dir)
	return err == nil && !id.Removed && (e.Voters == nil || slices.Contains(e.Voters, id.Member))
}

// hasData is Machine.HasData.
func (f files) hasData() bool {
	paths, err := f.clusterDirs(func(uint64, bool) bool { return true })
	return len(paths) > 0 || err != nil
}

// install durably moves imported data to the first data directory of a new cluster.
func (f files) install(e *Entry, from string) error {
	err := disk.MakeDir(f.fs, f.clusterDir(e))
	if err == nil {
		err = disk.Rename(f.fs, from, f.dataDir(e, 1))
	}
	if err != nil {
		_ = f.remove(f.clusterDir(e)) // otherwise it is reported as unclaimed
	}
	return err
}

// unclaimed returns the directories that hold the data of no cluster that may run again.
func (f files) unclaimed(v *view) ([]string, error) {
	return f.clusterDirs(func(id uint64, hasEntryFile bool) bool {
		e := v.entries[id]
		if e == nil {
			return !hasEntryFile // if that could not be loaded, the cluster may well exist
		}
		return e.Phase == purged
	})
}

// clusterDirs returns the directories of the clusters that are selected.
func (f files) clusterDirs(
	selected func(id uint64, hasEntryFile bool) bool,
) (paths []string, err error) {
	names, err := f.list(f.dir)
	for _, name := range names {
		if match := clusterFile().FindStringSubmatch(name); match != nil && match[2] == "" {
			id, _ := strconv.ParseUint(match[1], 16, 64) // matched above
			if selected(id, slices.Contains(names, name+".json")) {
				paths = append(paths, f.fs.PathJoin(f.dir, name))
			}
		}
	}
	return paths, err
}

// list is like vfs.FS.List, but treats a directory that does not exist as empty.
func (f files) list(dir string) ([]string, error) {
	names, err := f.fs.List(dir)
	if diskerr.IsAbsent(err) {
		return nil, nil
	}
	return names, err
}

// newTemp returns an unused path that the next start deletes.
func (f files) newTemp() (string, error) {
	dir := f.fs.PathJoin(f.dir, tempDir)
	return f.fs.PathJoin(dir, rand.Text()), disk.MakeDir(f.fs, dir)
}

func (f files) clearTemp() error {
	dir := f.fs.PathJoin(f.dir, tempDir)
	if names, err := f.list(dir); len(names) == 0 {
		return err
	}
	return f.fs.RemoveAll(dir)
}

// remove deletes a directory, if it exists. A crash cannot leave a part of it at path, unless the
// directory cannot be renamed.
func (f files) remove(path string) error {
	if exists, err := disk.Exists(f.fs, path); !exists {
		return err
	}
	temp, err := f.newTemp()
	if err == nil {
		err = f.fs.Rename(path, temp)
	}
	if errors.Is(err, syscall.EXDEV) { // overlayfs cannot rename a directory of a lower layer
		err = datadir.RemoveInPlace(f.fs, path)
	} else if err == nil {
		err = errors.Join(disk.SyncDir(f.fs, f.fs.PathDir(path)), f.fs.RemoveAll(temp))
	}
	if err != nil {
		return fmt.Errorf("failed to delete %s: %w", path, err)
	}
	return nil
}
