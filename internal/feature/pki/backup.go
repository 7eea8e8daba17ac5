package pki

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// ErrTooLarge is returned, wrapped, by Member.Replicate if the lists exceed its limit.
var ErrTooLarge = errors.New("the revocation lists are too large for the continuous backup")

// runBackup keeps a copy of the lists in the replicated state, and so in the continuous backup. No
// member depends on that copy, but each adopts it. A new leader therefore drops none of its lists.
func (x *Exchange) runBackup(ctx context.Context) {
	var adopted [][]byte
	for wait.For(ctx, pollInterval) {
		member := x.attached()
		if member == nil {
			continue
		}
		replicated := member.Replicated()
		if !slices.EqualFunc(adopted, replicated, bytes.Equal) {
			x.adoptAll(replicated)
			adopted = replicated
		}
		var err error
		lists := x.ForBackup()
		if len(lists) > 0 && !slices.EqualFunc(lists, replicated, bytes.Equal) {
			err = member.Replicate(ctx, lists)
		}
		if err != nil && !errors.Is(err, ErrTooLarge) {
			// The loss of the quorum has its own health finding.
			x.cfg.Logger.Debug("failed to replicate the revocation lists; retrying", "error", err)
			err = nil
		}
		x.mu.Lock()
		x.backupErr = err
		x.mu.Unlock()
	}
}

// ForBackup returns all lists in DER, or none if they have no entry.
func (x *Exchange) ForBackup() [][]byte {
	for _, lists := range x.cfg.Lists {
		if !lists.IsEmpty() {
			m, _ := x.current()
			return m.lists()
		}
	}
	return nil
}

// BackupError returns an error while the continuous backup cannot have the lists.
func (x *Exchange) BackupError() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.backupErr
}

func (x *Exchange) adoptRestored() {
	if x.cfg.Restored != nil {
		x.adoptAll(x.cfg.Restored())
	}
}
