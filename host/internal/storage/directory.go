package storage

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/raft/statedir"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/group"
)

// Files in the state directory.
const (
	currentFile = statedir.CurrentFile
	engineFile  = "ENGINE" // like CURRENT, for an Engine
	stagedFile  = statedir.StagedFile
	dbPrefix    = statedir.DBPrefix
	firstDB     = dbPrefix + "1"
	memoryFile  = "state" // written by replica.InMemory for an in-memory state
)

// checkKind rejects a directory that holds another kind of state.
func checkKind(fs vfs.FS, dir, kind string) error {
	for file, stored := range map[string]string{
		memoryFile: "InMemory", currentFile: "OnDisk", engineFile: "OnEngine",
	} {
		if there, err := disk.Exists(fs, fs.PathJoin(dir, file)); err != nil {
			return err
		} else if there && stored != kind {
			return fmt.Errorf("%s was created with host.%s, but Config.State uses host.%s: "+
				"switch back to host.%[2]s, or bootstrap a new group in a different "+
				"data directory", dir, stored, kind)
		}
	}
	return nil
}

// CheckPresent requires a state of any kind in the directory of a member that has run before.
// Otherwise a new, empty state would overwrite whatever is left of the old one.
func CheckPresent(fs vfs.FS, dir string) error {
	for _, name := range []string{currentFile, memoryFile, engineFile} {
		if there, err := disk.Exists(fs, fs.PathJoin(dir, name)); there || err != nil {
			return err
		}
	}
	return fmt.Errorf("the state machine's data in %s is missing (no file %s or %s): restore it "+
		"from a backup, or remove this member from the group and add it again", dir, currentFile,
		memoryFile)
}

// stateDir adds the formats of package host to a statedir.Dir.
type stateDir struct {
	fs  vfs.FS
	dir string
}

// CURRENT, ENGINE and STAGED are pointer files: each names a database in one line, which is padded
// with spaces to pointerBytes and followed by a checksum line. Release 8451e20 wrote the line
// alone. It reads only pointerBytes and trims them, so a member can still be rolled back to it.
const pointerBytes = 1 << 10

func encodePointer(line string) string {
	return fmt.Sprintf("%-*s\ncrc32c %08x\n", pointerBytes-1, line,
		crc32.Checksum([]byte(line), castagnoli))
}

// readPointer returns the line of a pointer file, and whether the file has a checksum.
func (m stateDir) readPointer(name string) (line string, checked bool, err error) {
	b, err := m.files().ReadPointer(name)
	if err != nil {
		return "", false, err
	}
	line, _, _ = strings.Cut(string(b), "\n")
	line = strings.TrimRight(line, " ")
	switch {
	case string(b) == encodePointer(line):
		return line, true, nil
	case string(b) == line+"\n" && len(b) < pointerBytes:
		return line, false, nil
	}
	return "", false, fmt.Errorf("%s is corrupt (checksum mismatch): restore the file from a "+
		"backup, or remove this member from the group and add it again", m.join(name))
}

// writePointer replaces a pointer file, atomically and durably.
func (m stateDir) writePointer(name, line string) error {
	return m.files().WritePointer(name, []byte(encodePointer(line)))
}

func (m stateDir) files() statedir.Dir { return statedir.Dir{FS: m.fs, Path: m.dir} }

func (m stateDir) join(name string) string { return m.files().Join(name) }

// nextDB returns the name of the database into which the next snapshot is received.
func nextDB(current string) (string, error) {
	digits, ok := strings.CutPrefix(current, dbPrefix)
	number, err := strconv.Atoi(digits)
	if !ok || err != nil {
		return "", fmt.Errorf("invalid database name %q", current)
	}
	return dbPrefix + strconv.Itoa(number+1), nil
}

// removeOthers removes all databases except the current one and a completely staged snapshot.
func (m stateDir) removeOthers(current, next string) error {
	staged, err := disk.Exists(m.fs, m.join(stagedFile))
	if err != nil {
		return err
	}
	return m.files().RemoveObsolete(func(name string) bool {
		return strings.HasPrefix(name, dbPrefix) && name != current && !(staged && name == next)
	})
}

// stage lets receive create the database that follows current, and records it as the snapshot at
// pos.
func (m stateDir) stage(current string, pos group.Position, receive func(name string) error) error {
	name, err := nextDB(current)
	if err != nil {
		return err
	}
	pointer := encodePointer(fmt.Sprintf("%s %d %d", name, pos.Index, pos.Term))
	return m.files().Stage(name, []byte(pointer), func() error {
		if err := receive(name); err != nil {
			return fmt.Errorf("receive snapshot: %w", err)
		}
		return nil
	})
}

// activate makes a pointer file name the snapshot that was staged at pos, and returns that name. It
// is current if the snapshot was already installed before a crash.
func (m stateDir) activate(pointer, current string, pos group.Position) (name string, err error) {
	text, _, err := m.readPointer(stagedFile)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", err
	}
	var index, term uint64
	if _, err := fmt.Sscanf(text, "%s %d %d", &name, &index, &term); err != nil ||
		group.Index(index) != pos.Index || group.Term(term) != pos.Term {
		return "", fmt.Errorf("%w %d of term %d", group.ErrNotStaged, pos.Index, pos.Term)
	}
	if name == current {
		return name, nil
	}
	if next, err := nextDB(current); err != nil || name != next {
		return "", fmt.Errorf("%w %d of term %d: %s is corrupt", group.ErrNotStaged, pos.Index,
			pos.Term, m.join(stagedFile))
	}
	return name, m.writePointer(pointer, name)
}
