package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/mattn/go-sqlite3"
)

// snapshot streams the database while commands continue:
//
//	size of the WAL, 8 bytes | WAL | database file
//
// The WAL is a copy from the time of the snapshot. The database file is read while checkpoints may
// write to it. However, an open read transaction limits them to pages that are in that copy, and
// SQLite applies the copy when it opens the restored files.
type snapshot struct {
	io.Reader
	transaction *sqlite3.SQLiteConn
	wal         *os.File
}

func (e *engine) Snapshot() (_ io.ReadCloser, err error) {
	s := new(snapshot)
	if s.transaction, err = connect(e.path(), "mode=ro"); err != nil {
		return nil, err
	}
	if s.wal, err = os.CreateTemp(e.dir, copyPattern); err != nil {
		return nil, errors.Join(err, s.transaction.Close())
	}
	if err := s.capture(e); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *snapshot) capture(e *engine) error {
	// A transaction is bound to a state by its first read.
	_, err := s.transaction.Exec("BEGIN; SELECT 1 FROM "+metadataTable+" LIMIT 1", nil)
	if err != nil {
		return err
	}
	wal, err := os.Open(filepath.Join(e.dir, walFile))
	if err != nil {
		return err
	}
	defer wal.Close()
	walBytes, err := io.Copy(s.wal, wal)
	if err != nil {
		return err
	}
	info, err := e.file.Stat()
	if err != nil {
		return err
	}
	s.Reader = io.MultiReader(bytes.NewReader(binary.BigEndian.AppendUint64(nil, uint64(walBytes))),
		io.NewSectionReader(s.wal, 0, walBytes), io.NewSectionReader(e.file, 0, info.Size()))
	return nil
}

func (s *snapshot) Close() error {
	return errors.Join(s.transaction.Close(), s.wal.Close(), os.Remove(s.wal.Name()))
}

func (e *engine) Restore(dir string, r io.Reader) error {
	var walBytes int64
	if err := binary.Read(r, binary.BigEndian, &walBytes); err != nil {
		return err
	}
	if err := writeFile(filepath.Join(dir, walFile), io.LimitReader(r, walBytes)); err != nil {
		return err
	}
	return writeFile(filepath.Join(dir, databaseFile), r)
}

func writeFile(path string, r io.Reader) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, r)
	return errors.Join(err, f.Close())
}
