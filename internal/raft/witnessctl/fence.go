package witnessctl

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// fenceAttempts limits the writes of Fence that lose against those of a member.
const fenceAttempts = 8

// ErrFenced is returned, wrapped, if the cluster has already been replaced by a forced one.
var ErrFenced = errors.New("another member has already been recovered")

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
// alternative is as in Provider.Open. by is the member that continues. Of several members, only one
// succeeds, and the others get ErrFenced. Any other error includes the remedy.
func Fence(
	ctx context.Context, p Provider, cluster uint64, s Setting, alternative string,
	by group.MemberID,
) error {
	fenceAt := func(id group.MemberID, location string) error {
		if id == 0 {
			return nil
		}
		err := errNoProvider
		if p != nil {
			err = invalidate(ctx, p.Open(cluster, id, location, alternative), id, by)
		}
		// The current record may be missing only because its directory is not mounted here.
		if err == nil || id != s.ID && errors.Is(err, group.ErrWitnessMissing) {
			return nil
		}
		if errors.Is(err, ErrFenced) {
			return fmt.Errorf("%w witness %s at %s", err, id, location)
		}
		return fmt.Errorf("failed to fence witness %s (%w); a former member could form a second "+
			"cluster with it: keep the former members down until you have deleted the record "+
			"that ends in %[1]s from %[3]s", id, err, location)
	}
	var previous error
	var wg sync.WaitGroup
	wg.Go(func() { previous = fenceAt(s.PreviousID, s.Previous) })
	current := fenceAt(s.ID, s.Location)
	wg.Wait()
	return errors.Join(current, previous)
}

// FenceFirst calls Fence for a member that starts with --force-new-cluster, before it changes its
// data. It fails only if another member was first. FenceAndLog must follow, because the rest of the
// Raft log may name a later witness.
func (c Config) FenceFirst(s *Setting) error {
	if err := c.fence(s); errors.Is(err, ErrFenced) {
		return fmt.Errorf("%w; a second cluster would accept conflicting writes: join the "+
			"recovered cluster with an empty data directory or, if it is permanently lost, "+
			"delete the witness's record and retry", err)
	}
	return nil
}

// FenceAndLog calls Fence for a member that has applied its whole log for --force-new-cluster. A
// failure is only a warning, because the witness may have been lost with the other members.
func (c Config) FenceAndLog(s *Setting) {
	if err := c.fence(s); err != nil {
		c.Logger.Warn("UNSAFE: the witness of the former cluster may still vote", "error", err)
	} else if s != nil && s.ID != 0 {
		c.Logger.Info("fenced the witness of the former cluster", "witness-id", s.ID.String())
	}
}

func (c Config) fence(s *Setting) error {
	if s == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), quorumTimeout)
	defer cancel()
	return Fence(ctx, c.Provider, c.Cluster, *s, c.Location, c.Self)
}

// isFenced reports whether a witness is known to be fenced.
func (c *Controller) isFenced(ctx context.Context, id group.MemberID) bool {
	if id == 0 {
		return false
	}
	store, err := c.Store(id)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	record, _, err := Load(ctx, store, id)
	by, _ := record.FencedBy()
	return err == nil && by != 0
}

func invalidate(ctx context.Context, store group.WitnessStore, id, by group.MemberID) error {
	for attempt := 1; ; attempt++ {
		record, version, err := Load(ctx, store, id)
		first, _ := record.FencedBy()
		switch {
		case err != nil || first == by:
			return err
		case first != 0:
			return fmt.Errorf("%w: member %s has fenced", ErrFenced, first)
		}
		err = store.Swap(ctx, version, record.Invalidated(by).Encode())
		if !errors.Is(err, group.ErrWitnessConflict) || attempt == fenceAttempts ||
			!wait.For(ctx, retryInterval) {
			return err
		}
	}
}
