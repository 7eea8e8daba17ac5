package witnessctl

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/kvorum/kvorum/internal/util/retry"
	"github.com/kvorum/kvorum/replica/group"
)

// fenceAttempts limits the writes of Fence that lose against those of a member.
const fenceAttempts = 8

// Load reads the record of a witness, and returns it with its version.
func Load(
	ctx context.Context, store group.WitnessStore, id group.MemberID,
) (record group.WitnessRecord, version string, err error) {
	data, version, err := store.Load(ctx)
	if err == nil {
		record, err = group.DecodeWitnessRecord(data)
	}
	if err == nil && record.Witness != id {
		err = fmt.Errorf("the record belongs to witness %s, expected %s", record.Witness, id)
	}
	return record, version, err
}

// Fence permanently invalidates the witnesses of a group that is being replaced by a forced one, so
// that a member that was left behind cannot form a quorum with them. A leader that has engaged one
// stops counting it at its next health check. It would ignore a deleted record.
//
// The previous witness is included, because it still votes for a member that missed its removal.
// alternative is as in Provider.Open. The error includes the remedy.
func Fence(ctx context.Context, p Provider, cluster uint64, s Setting, alternative string) error {
	fenceAt := func(id group.MemberID, location string) error {
		if id == 0 {
			return nil
		}
		err := errNoProvider
		if p != nil {
			err = invalidate(ctx, p.Open(cluster, id, location, alternative), id)
		}
		// The current record may be missing only because its directory is not mounted here.
		if err == nil || id != s.ID && errors.Is(err, group.ErrWitnessMissing) {
			return nil
		}
		return fmt.Errorf("failed to fence witness %s (%w); a former member could form a second "+
			"cluster with it: keep the former members down until you have deleted the record "+
			"that ends in %[1]s from %[3]s", id, err, location)
	}
	var previous error
	var wait sync.WaitGroup
	wait.Go(func() { previous = fenceAt(s.PreviousID, s.Previous) })
	current := fenceAt(s.ID, s.Location)
	wait.Wait()
	return errors.Join(current, previous)
}

// FenceAndLog calls Fence for a member that starts with --force-new-cluster. A failure is only a
// warning, because the witness may have been lost together with the other members.
func FenceAndLog(p Provider, cluster uint64, s *Setting, alternative string, log *slog.Logger) {
	if s == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), quorumTimeout)
	defer cancel()
	if err := Fence(ctx, p, cluster, *s, alternative); err != nil {
		log.Warn("UNSAFE: the witness of the former cluster may still vote", "error", err)
	} else if s.ID != 0 {
		log.Info("fenced the witness of the former cluster", "witness-id", s.ID.String())
	}
}

func invalidate(ctx context.Context, store group.WitnessStore, id group.MemberID) error {
	for attempt := 1; ; attempt++ {
		record, version, err := Load(ctx, store, id)
		if err != nil || record.Invalid {
			return err
		}
		record.Invalid, record.Sequence = true, record.Sequence+1
		err = store.Swap(ctx, version, record.Encode())
		if !errors.Is(err, group.ErrWitnessConflict) || attempt == fenceAttempts ||
			!retry.For(ctx, retryInterval) {
			return err
		}
	}
}
