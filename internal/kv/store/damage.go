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
	// Encountered is set if any other read than that of a scrub has failed.
	Encountered bool
}

// damage holds the corruption that each kind of access has found in a database.
type damage struct {
	scrubbed, read atomic.Pointer[error]
	// halted ends the background work, and failure all work.
	halted, failure atomic.Pointer[error]
	// transient is set while Recheck replaces the database with a copy of itself.
	transient atomic.Bool
}

// Damage returns the known corruption. It does not block.
func (d *database) Damage() Damage {
	g := d.generation()
	defer d.release(g)
	return g.damage.load()
}

func (d *damage) load() Damage {
	if err := cmp.Or(d.read.Load(), d.halted.Load()); err != nil && isDamage(*err) {
		return Damage{*err, true}
	}
	if err := d.scrubbed.Load(); err != nil {
		return Damage{Err: *err}
	}
	return Damage{}
}

// Failure implements core.Repairable. The error wraps ErrDamaged.
func (d *database) Failure() error { return d.damage.Load().failed() }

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

// asDamage returns an error that wraps both ErrDamaged and err.
func asDamage(err error) error {
	if errors.Is(err, ErrDamaged) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrDamaged, oneLine{err})
}

// checkRead returns the result of a read of g. Corruption is recorded, and wraps ErrDamaged.
func (d *database) checkRead(g *generation, err error) error {
	switch {
	case err == nil:
		return g.damage.failed() // the read may have seen a part of a failed Apply
	case !isDamage(err):
		return err
	}
	damaged := asDamage(err)
	if g.damage.read.CompareAndSwap(nil, &damaged) && d.opts.OnDamage != nil {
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
	if err = d.checkRead(g, err); d.tolerates(err) {
		g.damage.halted.CompareAndSwap(nil, &err)
		g.damage.failure.CompareAndSwap(nil, &err)
		d.opts.OnDamage()
	}
	return err
}

// backgroundFailed handles an error of pruning or of writing summaries, and ends both for g.
func (d *database) backgroundFailed(g *generation, err error) {
	err = d.checkRead(g, err)
	if g.damage.halted.CompareAndSwap(nil, &err); !d.tolerates(err) {
		d.opts.Fatal(err)
	}
}
