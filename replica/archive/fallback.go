package archive

import (
	"errors"
	"slices"
)

// baseError reports that a restore failed because its base snapshot is unusable.
type baseError struct {
	error
	prefix string // name prefix of the base snapshot's objects
	cause  error
}

func (e *baseError) Unwrap() error { return e.error }

// hasEarlierBase reports whether the same state can be reached from an earlier base snapshot of the
// same history.
func (p *plan) hasEarlierBase() bool {
	for _, b := range slices.Backward(p.history.Bases) {
		if b.Index < p.base.Index || b.Index == p.base.Index && b.Run < p.base.Run {
			_, gap := p.history.path(b.Index, p.base.Index)
			return gap == 0
		}
	}
	return false
}

// Around lets a failed Restore be retried from an earlier base snapshot; failed is the error that
// Restore returned. If the base snapshot was corrupt or incomplete, and the same state can be
// restored from an earlier one, Around returns a view of from without the bad snapshot, and an
// error that describes the corruption. Otherwise it returns nil, nil.
func Around(from Store, failed error) (around Store, why error) {
	bad := new(baseError)
	if !errors.As(failed, &bad) {
		return nil, nil
	}
	return view{store: from, hidden: bad.prefix}, bad.cause
}

// RestoreAround calls restore, and retries without the base snapshot as long as [Around] finds a
// fallback. Each call to restore must start from an empty state and must list the store that it is
// given. Restored.Passed reports the snapshots that were skipped.
func RestoreAround(from Store, restore func(Store) (*Restored, error)) (*Restored, error) {
	var passed []string
	var first error
	for {
		done, err := restore(from)
		if err == nil {
			done.Passed = passed
			return done, nil
		}
		if first != nil && errors.Is(err, ErrNoSuchState) {
			return nil, first // the earlier snapshot has been pruned in the meantime
		}
		around, why := Around(from, err)
		if why == nil || slices.Contains(passed, why.Error()) {
			return nil, err
		}
		if first == nil {
			first = err
		}
		from, passed = around, append(passed, why.Error())
	}
}
