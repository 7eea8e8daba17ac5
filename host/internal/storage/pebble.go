package storage

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

const (
	// MemTableBytes is the size of Pebble's memtable without a memory budget.
	MemTableBytes = 16 << 20
	// cacheBytes is the size of Pebble's block cache without a memory budget.
	cacheBytes = 64 << 20
	// databaseFormat is pinned. Pebble raises the format of a database when it opens it, so a
	// newer Pebble in the application's go.mod would otherwise prevent a rollback.
	databaseFormat = pebble.FormatValueSeparation
)

func (m *Disk) openDB(name string, mustExist bool) (*database, error) {
	cache := pebble.NewCache(cmp.Or(m.opts.CacheBytes, cacheBytes))
	defer cache.Unref() // the database has its own reference
	healthy, fail := context.WithCancelCause(context.Background())
	db := &database{
		memTableBytes: cmp.Or(m.opts.MemTableBytes, MemTableBytes), healthy: healthy,
		progress: make(chan struct{}, 1),
	}
	var err error
	db.DB, err = pebbledb.Open(m.join(name), &pebble.Options{
		FS: disk.ForPebble(m.fs), DisableWAL: true, ErrorIfNotExists: mustExist,
		Cache: cache, MemTableSize: uint64(db.memTableBytes),
		MemTableStopWritesThreshold: noStall, L0StopWritesThreshold: noStall, // see database.commit
		FormatMajorVersion: databaseFormat, Logger: pebbleLogger{m.log},
		EventListener: &pebble.EventListener{
			FlushEnd: func(i pebble.FlushInfo) {
				if i.Err == nil {
					m.flushed.Store(true)
				}
				db.signalProgress()
			},
			CompactionEnd: func(i pebble.CompactionInfo) {
				denied := disk.IsInsufficient(i.Err)
				wasDenied := db.compactionDenied.Swap(denied)
				if denied && !wasDenied {
					m.log.Warn("postponed merging the database's files; free up disk space",
						"error", i.Err)
				}
				db.signalProgress()
			},
			DataCorruption: onCorruption(m),
			BackgroundError: func(err error) {
				if disk.IsInsufficient(err) {
					return // the compaction is retried
				}
				err = fmt.Errorf("database in %s: %w", m.join(name), err)
				m.broken.CompareAndSwap(nil, &err)
				fail(err)
			},
		},
	}, nil)
	if err != nil {
		return nil, fmt.Errorf("open database in %s: %w", m.join(name), err)
	}
	return db, nil
}

// onCorruption returns the handler for a corrupt database file. While a database is being loaded,
// the error is returned. After that it is fatal, because a reader could mistake an unreadable key
// for a missing one.
func onCorruption(m *Disk) func(pebble.DataCorruptionInfo) {
	return func(i pebble.DataCorruptionInfo) {
		err := fmt.Errorf("%s is corrupt: %w", i.Path, i.Details)
		m.broken.CompareAndSwap(nil, &err)
		if m.serving.Load() {
			m.opts.Fatal(err)
		}
	}
}

// failure returns the first background error, if any.
func (m *Disk) failure() error {
	if err := m.broken.Load(); err != nil {
		return *err
	}
	return nil
}

// FatalPanic is the value of a panic that must end the process, because the state is unusable.
type FatalPanic string

// fatal terminates the process.
func fatal(err error) {
	panic(FatalPanic("host: unrecoverable disk error in the state machine: " + err.Error()))
}

// pebbleLogger forwards Pebble's errors and drops its informational messages.
type pebbleLogger struct{ log *slog.Logger }

func (l pebbleLogger) Infof(string, ...any) {}

func (l pebbleLogger) Errorf(format string, args ...any) {
	l.log.Error("storage engine error", "error", fmt.Sprintf(format, args...))
}

// Fatalf must not return: Pebble cannot continue after a failed sync.
func (l pebbleLogger) Fatalf(format string, args ...any) { fatal(fmt.Errorf(format, args...)) }
