package store

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"strconv"
	"strings"

	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/replica/group"
)

// pointer is the content of the CURRENT and STAGED files. It names a database directory and, in
// STAGED, the Raft entry at which the snapshot was taken.
//
//	db-000002 1234 7    name, index, term; both numbers are 0 in CURRENT
//	crc32c=0badcafe     checksum of the first line, including its newline
type pointer struct {
	name  string
	index group.Index
	term  group.Term
}

func (p pointer) encode() []byte {
	line := fmt.Sprintf("%s %d %d", p.name, p.index, p.term)
	return []byte(line + "\n" + checksumLine(line))
}

// checksumLine returns the second line of a pointer file, given the first without its newline.
func checksumLine(first string) string {
	return fmt.Sprintf("crc32c=%08x\n", crc32.Checksum([]byte(first+"\n"), castagnoli))
}

func decodePointer(b []byte) (pointer, error) {
	line, rest, _ := strings.Cut(string(b), "\n")
	if rest != checksumLine(line) {
		return pointer{}, fmt.Errorf("%w: checksum mismatch", ErrDamaged)
	}
	const fields = 3
	parts := strings.Split(line, " ")
	if len(parts) != fields {
		return pointer{}, fmt.Errorf("%w: found %d fields, expected %d", ErrDamaged, len(parts),
			fields)
	}
	name := parts[0]
	index, indexErr := strconv.ParseUint(parts[1], 10, 64)
	term, termErr := strconv.ParseUint(parts[2], 10, 64)
	_, nameErr := dbNumber(name) // the name becomes part of a path
	if err := errors.Join(indexErr, termErr, nameErr); err != nil {
		return pointer{}, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return pointer{name: name, index: group.Index(index), term: group.Term(term)}, nil
}

// writePointer atomically and durably replaces a pointer file.
func (o Options) writePointer(name string, p pointer) error {
	return o.files().WritePointer(name, p.encode())
}

// readStaged returns the pointer to the staged snapshot. Its name is "" if there is none.
func (o Options) readStaged() (pointer, error) {
	p, err := o.readPointer(stagedFile)
	if errors.Is(err, fs.ErrNotExist) {
		return pointer{}, nil
	}
	return p, err
}

// readPointer reads CURRENT or STAGED. The error wraps ErrDamaged if the file is corrupt or lost.
func (o Options) readPointer(name string) (pointer, error) {
	b, err := diskerr.Reread(func() ([]byte, error) { return o.files().ReadPointer(name) })
	switch {
	case diskerr.IsAbsent(err) && name == currentFile:
		return pointer{}, o.explainAbsentCurrent(err)
	case diskerr.IsAbsent(err):
		return pointer{}, err // STAGED is usually absent
	case diskerr.IsLost(err):
		return pointer{}, asDamage(err)
	case err != nil:
		return pointer{}, err
	}
	p, err := decodePointer(b)
	if err != nil {
		return pointer{}, fmt.Errorf("%s: %w", o.join(name), err)
	}
	return p, nil
}

// explainAbsentCurrent returns the error for a directory without CURRENT. That is corruption only
// if the directory has a database.
func (o Options) explainAbsentCurrent(absent error) error {
	names, err := o.databases()
	switch {
	case err != nil && !diskerr.IsAbsent(err):
		return err // a database may exist, so the directory must not be taken for an empty one
	case len(names) > 0:
		return asDamage(absent)
	}
	return absent
}

// currentName returns the name in CURRENT. If that file is corrupt or absent, it returns the oldest
// database, because a later one may be an incomplete snapshot. If no database is left, it returns
// the name of the first one.
func (o Options) currentName() (string, error) {
	p, err := o.readPointer(currentFile)
	if err == nil {
		return p.name, nil
	}
	if !isDamage(err) && !diskerr.IsLost(err) {
		return "", err // CURRENT may be intact, and the oldest database obsolete
	}
	names, err := o.databases()
	switch {
	case err != nil && !diskerr.IsLost(err):
		return "", err
	case len(names) == 0:
		return dbName(1), nil
	}
	return names[0], nil
}
