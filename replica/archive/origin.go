package archive

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Origin identifies an archive, so that a member can detect that another one has taken its place.
type Origin struct {
	// Empty is set if no group has begun to record.
	Empty bool
	// Began is the time of the first run. It is zero if that run has expired or is unreadable.
	Began time.Time
	// Unreadable is set if the first run exists, but cannot be read, for example without its key.
	Unreadable bool
	// Accepted is the time of the last call of Accept for this archive, or zero.
	Accepted time.Time
}

// ReadOrigin returns the Origin of an archive.
func ReadOrigin(ctx context.Context, from Store) (o Origin, err error) {
	var first claim
	n := name{kind: kindClaim, run: 1}
	if err = readJSON(ctx, from, n, &first); isLost(err) {
		if o.Empty, err = IsEmpty(ctx, from); o.Empty || err != nil {
			return o, err
		}
		// The first run has either expired, or begun since it was read.
		if err = readJSON(ctx, from, n, &first); isLost(err) {
			o.Unreadable, err = !errors.Is(err, ErrNotExist), nil
		}
	}
	o.Began, o.Accepted = first.Began.Time, first.Accepted
	return o, err
}

// Accept records that an operator has accepted an archive in the place of an earlier one. The
// store must hold an archive or be empty.
func Accept(ctx context.Context, s Store) error {
	var first claim
	n := name{kind: kindClaim, run: 1}
	err := readJSON(ctx, s, n, &first)
	if errors.Is(err, ErrNotExist) {
		if oldest, err := Oldest(ctx, s); err != nil || oldest.Index != 0 {
			return err // members accept an archive whose first run has expired
		}
		if err := checkNoForeignObjects(ctx, s); err != nil {
			return err
		}
		first = claim{Began: Mark{Time: rounded(time.Now())}, Accepted: time.Now()} // an empty run
		return s.Create(ctx, n.String(), encodeJSON(n, first))
	}
	if err != nil {
		return err
	}
	first.Accepted = time.Now()
	return put(ctx, s, n, encodeJSON(n, first))
}

func checkNoForeignObjects(ctx context.Context, s Store) error {
	return s.List(ctx, "", "", func(o Object) error {
		if _, ok := parseName(o.Name); ok {
			return nil
		}
		return fmt.Errorf("%s holds no archive, but contains %q: specify the members' archive "+
			"location, which must be empty to replace a lost volume", s, o.Name)
	})
}
