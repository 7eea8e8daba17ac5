package raftadmin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/internal/api/raftadmin/raftadminpb"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// pollInterval is how often the member table is checked while waiting for a change.
const pollInterval = 50 * time.Millisecond

// AddVoter adds a member that is promoted once it has started and caught up. For an existing
// member, it promotes a learner or updates the address. The operation completes when the member is
// a voter.
func (s *Service) AddVoter(
	ctx context.Context, req *raftadminpb.AddVoterRequest,
) (*raftadminpb.Future, error) {
	return s.begin(ctx, func(ctx context.Context) (uint64, error) {
		index, err := s.change(ctx, req.GetPreviousIndex(),
			func(d directory) (Change, error) {
				return s.planAdd(ctx, d, req.GetId(), req.GetAddress(), true)
			})
		if err != nil {
			return 0, err
		}
		d := s.directory()
		urls, _ := d.peerURLs(req.GetAddress()) // already validated
		added, _ := d.lookUp(req.GetId(), urls)
		return index, s.awaitVoter(ctx, added.member.ID, req.GetId())
	})
}

// AddNonvoter adds a learner or updates a member's address. It cancels a pending promotion but does
// not demote a voter.
func (s *Service) AddNonvoter(
	ctx context.Context, req *raftadminpb.AddNonvoterRequest,
) (*raftadminpb.Future, error) {
	return s.begin(ctx, func(ctx context.Context) (uint64, error) {
		return s.change(ctx, req.GetPreviousIndex(),
			func(d directory) (Change, error) {
				return s.planAdd(ctx, d, req.GetId(), req.GetAddress(), false)
			})
	})
}

// DemoteVoter demotes a voter to a learner, or cancels the pending promotion of a learner.
func (s *Service) DemoteVoter(
	ctx context.Context, req *raftadminpb.DemoteVoterRequest,
) (*raftadminpb.Future, error) {
	return s.begin(ctx, func(ctx context.Context) (uint64, error) {
		return s.change(ctx, req.GetPreviousIndex(),
			func(d directory) (Change, error) { return d.demote(req.GetId()) })
	})
}

// RemoveServer removes a member. The removed member's process then exits.
func (s *Service) RemoveServer(
	ctx context.Context, req *raftadminpb.RemoveServerRequest,
) (*raftadminpb.Future, error) {
	return s.begin(ctx, func(ctx context.Context) (uint64, error) {
		return s.change(ctx, req.GetPreviousIndex(),
			func(d directory) (Change, error) {
				r, found := d.find(req.GetId())
				if !found {
					return Change{}, unknownID(req.GetId())
				}
				return Change{Remove: []group.MemberID{r.member.ID}}, nil
			})
	})
}

func unknownID(id string) error {
	return fmt.Errorf("%w: %.*q: use GetConfiguration to list the members", errNotMember,
		maxIDBytes, id)
}

// change calls plan with the latest member table and applies the resulting change, provided that
// the configuration has not changed in between. If previous is not 0, the configuration must also
// have that index. Otherwise change plans again after a concurrent change. It returns the index of
// the resulting configuration, or 0 if this member removed itself without learning that index.
func (s *Service) change(
	ctx context.Context, previous uint64, plan func(directory) (Change, error),
) (uint64, error) {
	for {
		if _, err := s.member.Barrier(ctx); err != nil {
			return 0, err
		}
		table := s.member.Table()
		if previous != 0 && table.ConfigIndex != group.Index(previous) {
			return 0, changedSince(previous, table)
		}
		c, err := plan(newDirectory(table.Rows, s.member.ID()))
		if err != nil {
			return 0, err
		}
		if isNoop(c) {
			return uint64(table.ConfigIndex), nil
		}
		c.If = table.ConfigIndex
		c.Force = slices.Contains(metadata.ValueFromIncomingContext(ctx, raftadminpb.ForceKey),
			"true")
		table, err = s.member.Change(ctx, c)
		switch {
		case err == nil:
			return uint64(table.ConfigIndex), nil
		case previous == 0 && errors.Is(err, replica.ErrRemoved) &&
			slices.Contains(c.Remove, s.member.ID()):
			return 0, nil // the peers confirmed the removal before this member could apply it
		case errors.Is(err, replica.ErrConfigChanged) && previous != 0:
			return 0, changedSince(previous, s.member.Table())
		case !errors.Is(err, replica.ErrConfigChanged) && !errors.Is(err, replica.ErrReconfiguring):
			return 0, err
		}
		if !wait.For(ctx, pollInterval) {
			return 0, err
		}
	}
}

func changedSince(previous uint64, table Table) error {
	return fmt.Errorf("configuration changed since %d (latest is %d)", previous, table.ConfigIndex)
}

// planAdd is like directory.add, but replaces a member that has lost its data directory.
func (s *Service) planAdd(
	ctx context.Context, d directory, id, address string, vote bool,
) (Change, error) {
	urls, err := d.peerURLs(address)
	if err != nil {
		return Change{}, err
	}
	known, found := d.find(id)
	r := known.member
	r.PeerURLs, r.AutoPromote = urls, vote || !r.IsLearner
	if found && r.Name == id && s.member.HasNewID(ctx, r) {
		return Change{New: []Row{r}}, nil
	}
	return d.add(id, address, vote)
}

// add returns the change that adds or updates a member with the given ID and address. vote requests
// promotion to a voter.
func (d directory) add(id, address string, vote bool) (Change, error) {
	urls, err := d.peerURLs(address)
	if err != nil {
		return Change{}, err
	}
	known, found := d.lookUp(id, urls)
	if !found {
		if err := checkID(id); err != nil {
			return Change{}, err
		}
		return Change{
			New: []Row{{Name: id, PeerURLs: urls, AutoPromote: vote}},
		}, nil
	}
	next := known.member
	next.PeerURLs, next.AutoPromote = urls, vote && next.IsLearner
	if slices.Equal(next.PeerURLs, known.member.PeerURLs) &&
		next.AutoPromote == known.member.AutoPromote {
		return Change{}, nil
	}
	return Change{Set: []Row{next}}, nil
}

// lookUp returns the member with the given ID. Failing that, it returns an unnamed member with
// these URLs, which was added through another API and has not published its name yet.
func (d directory) lookUp(id string, urls []string) (row, bool) {
	if r, found := d.find(id); found {
		return r, true
	}
	for _, r := range d.rows {
		if r.member.Name == "" && slices.Equal(r.member.PeerURLs, urls) {
			return r, true
		}
	}
	return row{}, false
}

// checkID checks that id is a valid member name.
func checkID(id string) error {
	if id == "" || len(id) > maxIDBytes || strings.ContainsAny(id, "=,/\\") {
		return fmt.Errorf("%w: %.*q", errBadID, maxIDBytes, id)
	}
	return nil
}

func (d directory) demote(id string) (Change, error) {
	r, found := d.find(id)
	switch {
	case !found:
		return Change{}, unknownID(id)
	case !r.member.IsLearner:
		return Change{Learn: []group.MemberID{r.member.ID}}, nil
	case r.member.AutoPromote:
		r.member.AutoPromote = false
		return Change{Set: []Row{r.member}}, nil
	}
	return Change{}, nil
}

func isNoop(c Change) bool {
	return len(c.New)+len(c.Set)+len(c.Learn)+len(c.Remove) == 0
}

// awaitVoter waits until a newly added member has been promoted.
func (s *Service) awaitVoter(ctx context.Context, added group.MemberID, id string) error {
	for {
		m, found := s.member.Table().Lookup(added)
		switch {
		case !found:
			return fmt.Errorf("%.*q was removed before it was promoted to voter", maxIDBytes, id)
		case !m.IsLearner:
			return nil
		}
		if !wait.For(ctx, pollInterval) {
			return fmt.Errorf("%w: %.*q", errNotVoting, maxIDBytes, id)
		}
	}
}
