package store

import (
	"context"
	"errors"

	"github.com/kvorum/kvorum/internal/util/budget"
)

// responseBudget limits the memory of all responses of one Apply call.
type responseBudget struct {
	responseBytes int64               // 0 for no limit
	responses     *budget.Reservation // created at its first use, because most calls need none
}

// responseMemory returns the reservation that the responses share, or nil if there is no limit.
// The first call creates it.
func (b *responseBudget) responseMemory() *budget.Reservation {
	if b.responses == nil && b.responseBytes > 0 {
		const factor = 1 // each byte of a response counts once
		b.responses = budget.New(b.responseBytes).NewReservation(factor)
	}
	return b.responses
}

// omitIfTooLarge marks the current response as omitted if err is budget.ErrTooLarge. It returns any
// other error unchanged.
func (a *applier) omitIfTooLarge(err error) error {
	if errors.Is(err, budget.ErrTooLarge) {
		a.omitted = true
		return nil
	}
	return err
}

// reservePrevKVs charges the previous values of a range to the response budget and reports whether
// they fit.
func (a *applier) reservePrevKVs(key, end []byte) bool {
	if a.omitted {
		return false // the rest of the response is useless
	}
	err := a.responseMemory().Use(context.Background(), a.PreviousBytes(key, end))
	a.omitted = err != nil
	return !a.omitted
}
