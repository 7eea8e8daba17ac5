package main

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"

	"github.com/mattn/go-sqlite3"

	"github.com/kvorum/kvorum/host"
)

const (
	databaseFile  = "sqlite.db"
	metadataTable = "raft_metadata"
	walFile       = databaseFile + "-wal"
	// copyPattern names the temporary copies of the WAL that snapshots stream.
	copyPattern = "snapshot-*"
)

// engine implements host.Engine and host.Querier. The database is in WAL mode, so queries and
// snapshots do not block commands. Commits are atomic but not synced: the Raft log is.
type engine struct {
	dir    string
	writer *sqlite3.SQLiteConn // always in a transaction
	// file is the database file, for snapshots. It stays open, because closing any descriptor of a
	// file releases the POSIX locks that SQLite has on it.
	file  *os.File
	guard guard
}

func connect(path, options string) (*sqlite3.SQLiteConn, error) {
	conn, err := new(sqlite3.SQLiteDriver).Open("file:" + url.PathEscape(path) + "?" + options)
	if err != nil {
		return nil, err
	}
	return conn.(*sqlite3.SQLiteConn), nil
}

func (e *engine) path() string { return filepath.Join(e.dir, databaseFile) }

func (e *engine) exec(sql string, args ...driver.Value) error {
	_, err := e.writer.Exec(sql, args)
	return err
}

func (e *engine) Open(dir string) (metadata map[string][]byte, err error) {
	e.dir = dir
	entries, err := os.ReadDir(dir)
	for _, entry := range entries { // copies that a crash has left
		if stale, _ := filepath.Match(copyPattern, entry.Name()); stale {
			err = errors.Join(err, os.Remove(filepath.Join(dir, entry.Name())))
		}
	}
	if err != nil {
		return nil, err
	}
	if e.writer, err = connect(e.path(), "_journal_mode=WAL&_synchronous=NORMAL"); err != nil {
		return nil, err
	}
	if e.file, err = os.Open(e.path()); err != nil {
		return nil, errors.Join(err, e.writer.Close())
	}
	metadata = make(map[string][]byte)
	e.guard.install(e.writer)
	err = errors.Join(e.guard.replaceFunctions(e.writer),
		e.exec("PRAGMA journal_size_limit = 67108864; CREATE TABLE IF NOT EXISTS "+metadataTable+
			" (key BLOB PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID; BEGIN"),
		eachRow(context.Background(), e.writer, "SELECT key, value FROM "+metadataTable, nil,
			func(row []driver.Value) error {
				key, _ := row[0].([]byte)
				metadata[string(key)], _ = row[1].([]byte)
				return nil
			}))
	if err != nil {
		return nil, errors.Join(err, e.Close())
	}
	return metadata, nil
}

// Apply executes the statements of one request atomically.
func (e *engine) Apply(info host.CommandInfo, command []byte) ([]byte, error) {
	if err := e.exec("SAVEPOINT command"); err != nil {
		return nil, localFailure(err)
	}
	e.guard = guard{active: true, now: info.Time}
	result, rejection := runStatements(context.Background(), e.writer, command, true)
	e.guard.active = false
	end := "RELEASE command"
	if rejection != nil {
		if !isDeterministic(rejection) {
			return nil, localFailure(rejection)
		}
		end = "ROLLBACK TO command; " + end
	}
	if err := e.exec(end); err != nil {
		return nil, localFailure(err)
	}
	return result, rejection
}

func localFailure(err error) error { return fmt.Errorf("%w: %w", host.ErrLocalFailure, err) }

func (e *engine) Commit(metadata map[string][]byte) (err error) {
	for key, value := range metadata {
		if value == nil {
			err = e.exec("DELETE FROM "+metadataTable+" WHERE key = ?", []byte(key))
		} else {
			err = e.exec("REPLACE INTO "+metadataTable+" VALUES (?, ?)", []byte(key), value)
		}
		if err != nil {
			return err
		}
	}
	return e.exec("COMMIT; BEGIN")
}

// Sync syncs the WAL. SQLite itself syncs the database file before it reuses the WAL.
func (e *engine) Sync() error {
	wal, err := os.OpenFile(filepath.Join(e.dir, walFile), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(wal.Sync(), wal.Close())
}

func (e *engine) Close() error { return errors.Join(e.writer.Close(), e.file.Close()) }

func (e *engine) Query(query []byte) ([]byte, error) {
	conn, err := connect(e.path(), "mode=ro")
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if _, err := conn.Exec("BEGIN", nil); err != nil { // all statements see the same state
		return nil, err
	}
	(&guard{active: true}).install(conn)
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	return runStatements(ctx, conn, query, false)
}
