package store

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// Corruption costs only what it touches. Every block has a checksum, so the rest of a database
// remains safe to read:
//
//	found by         consequence
//	Scrub            none
//	a read           that read fails
//	background work  that work stops
//	Apply or Open    the database fails: it serves and applies nothing until it is replaced
//
// A read error has the same consequences, until Recheck finds that it has passed.

// Damage describes the known corruption of the current database.
type Damage struct {
	// Err is nil if there is none. Otherwise it wraps ErrDamaged.
	Err error
	// Encountered is set if a read outside a scrub has failed.
	Encountered bool
}

// damage holds the corruption that each kind of access has found in a database. A nil field means
// that there is none. It is safe for concurrent use.
type damage struct {
	// scrubbed is the result of the last scrub, and read the first corruption that a read has met.
	// Recheck clears each of them once its own error has passed.
	scrubbed, read atomic.Pointer[error]
	// halted ends the background work, and failure all work. Neither is ever cleared, because the
	// key index no longer matches the records. Only a new generation ends them.
	halted, failure atomic.Pointer[error]
	// transient is set while Recheck replaces the database with a copy of itself. The old one is
	// then deleted instead of being kept as corrupt.
	transient atomic.Bool
}

// Damage returns the known corruption. It does not wait for the disk.
func (d *database) Damage() Damage {
	g := d.acquire()
	defer d.release(g)
	return g.damage.load()
}

func (d *damage) load() Damage {
	// Background work also halts on errors other than corruption, which go to Options.Fatal.
	encountered := cmp.Or(d.read.Load(), d.halted.Load())
	if encountered != nil && isDamage(*encountered) {
		return Damage{Err: *encountered, Encountered: true}
	}
	if err := d.scrubbed.Load(); err != nil {
		return Damage{Err: *err}
	}
	return Damage{}
}

// Failure implements core.Repairable. The error wraps ErrDamaged.
func (d *database) Failure() error {
	if err := d.damage.Load().failed(); d.tolerates(err) {
		return err
	}
	return nil // no repair helps after any other failure, which stops the member
}

func (d *damage) failed() error {
	if err := d.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// isDamage reports whether err means that stored data is corrupt or unreadable.
func isDamage(err error) bool {
	return err != nil && (errors.Is(err, ErrDamaged) || errors.Is(err, mvcc.ErrMalformed) ||
		pebble.IsCorruptionError(err))
}

// isSystemCallError reports whether err wraps an error of the operating system, as opposed to one
// about the content of a file. Both syscall.Errno and fs.PathError have the method.
func isSystemCallError(err error) bool {
	return errors.As(err, new(interface{ Timeout() bool }))
}

// asDamage returns an error that wraps both ErrDamaged and err.
func asDamage(err error) error {
	if errors.Is(err, ErrDamaged) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrDamaged, oneLine{err})
}

// checkRead records err if it is corruption, and returns the error that the read of g must report.
// For corruption, that error wraps ErrDamaged.
func (d *database) checkRead(g *generation, err error) error {
	switch {
	case err == nil:
		return g.damage.failed() // the read may have seen a part of a failed Apply
	case !isDamage(err):
		return err
	}
	damaged := asDamage(err)
	isFirst := g.damage.read.CompareAndSwap(nil, &damaged)
	if isFirst && d.opts.OnDamage != nil {
		d.opts.OnDamage()
	}
	return damaged
}

// endRead applies checkRead to *err, and releases g.
func (d *database) endRead(g *generation, err *error) {
	*err = d.checkRead(g, *err)
	d.release(g)
}

// tolerates reports whether err is corruption with which the store keeps running.
func (d *database) tolerates(err error) bool { return d.opts.OnDamage != nil && isDamage(err) }

// checkApply is like checkRead, for an error after which the index of g cannot be used.
func (d *database) checkApply(g *generation, err error) error {
	err = d.discardIndexIfDamaged(g, d.checkRead(g, err))
	// Reads must fail even if the error stops the member, which serves requests until it exits.
	g.damage.failure.CompareAndSwap(nil, &err)
	if d.tolerates(err) {
		g.damage.halted.CompareAndSwap(nil, &err)
		d.opts.OnDamage()
	}
	return err
}

// backgroundFailed handles an error of pruning, or of writing summaries or the disk index. It ends
// all of that work for g.
func (d *database) backgroundFailed(g *generation, err error) {
	err = d.checkRead(g, err)
	g.damage.halted.CompareAndSwap(nil, &err)
	if !d.tolerates(err) {
		d.opts.Fatal(err)
	}
}

// fileError is the corruption of one file.
type fileError struct {
	error
	path string
}

func (e *fileError) Unwrap() error { return e.error }

func corruptFile(path string, cause error) error {
	return &fileError{fmt.Errorf("%w: file %s: %w", ErrDamaged, path, oneLine{cause}), path}
}
