package server

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// addressBook keeps the transport's peers in sync with the member table.
type addressBook struct {
	mu    sync.Mutex
	urls  map[group.MemberID][]string
	peers transport.Transport
	// fallback holds peer URLs by member name, from this member's flags. They are tried after the
	// URLs in the table, so that the cluster can recover when all addresses have changed and no
	// member can announce its new one.
	fallback map[string][]string
}

// update sets the transport's peers and their URLs from a new member table.
func (b *addressBook) update(t store.MemberTable) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.peers == nil {
		return // start calls update again
	}
	if b.urls == nil {
		b.urls = make(map[group.MemberID][]string)
	}
	for _, m := range t.Rows {
		urls := slices.Clone(m.PeerURLs)
		for _, u := range b.fallback[m.Name] {
			if !slices.Contains(urls, u) {
				urls = append(urls, u)
			}
		}
		if !slices.Equal(b.urls[m.ID], urls) {
			b.urls[m.ID] = urls
			b.peers.SetPeer(m.ID, urls)
		}
	}
	for id := range b.urls {
		if _, there := t.Lookup(id); !there {
			delete(b.urls, id)
			b.peers.RemovePeer(id)
		}
	}
}

func (b *addressBook) start(peers transport.Transport, t store.MemberTable) {
	b.mu.Lock()
	b.peers = peers
	b.mu.Unlock()
	b.update(t)
}

// admit decides whether to accept a peer's handshake. The error includes a remedy.
func (s *Server) admit(g transport.Greeting) error {
	table := s.store.MemberTable()
	from, knows := g.From, g.Knows
	if g.Again {
		knows = math.MaxUint64
	} else if err := s.checkLineage(table, g); err != nil {
		return err
	}
	err := table.Admit(from, g.Disk, knows)
	switch {
	case errors.Is(err, store.ErrMemberRemoved) && s.store.DurableIndex() < table.ConfigIndex:
		return nil // a power loss could still undo the removal, and the peer's vote would be needed
	case errors.Is(err, store.ErrMemberRemoved):
		return fmt.Errorf("%w: member %s was removed from the cluster", transport.ErrRemoved, from)
	case errors.Is(err, store.ErrMemberWiped):
		return wiped(from)
	case err != nil:
		return fmt.Errorf("member %s is not in the cluster: add it with kvorum member add, then "+
			"start it with --join or --initial-cluster-state existing", from)
	}
	if g.Again {
		return nil
	}
	if err := s.checkPeerLevel(g); err != nil {
		return err
	}
	if err := s.checkInitialState(from, g.Began); err != nil {
		return err
	}
	return s.startup.markArrived(from)
}

// diskOf returns the disk ID registered for a member, or "" if it has none yet.
func (s *Server) diskOf(id group.MemberID) string {
	m, _ := s.store.MemberTable().Lookup(id)
	return m.Disk
}

// wiped returns the error for a member whose disk ID differs from the registered one.
func wiped(id group.MemberID) error {
	return fmt.Errorf("%w: the data directory of member %s is not the one registered with the "+
		"cluster: check its data directory, and that its volume is mounted. If the data is lost, "+
		"run kvorum member remove %s, then kvorum member add with its peer URL, and start it with "+
		"an empty --data-dir", transport.ErrWiped, id, id)
}

// checkOwnDisk receives the disk ID that a peer has registered for this member. After a mismatch,
// a member that has no entries of its own has lost its data directory, and stops immediately.
func (s *Server) checkOwnDisk(by group.MemberID, disk string) error {
	if disk == s.disk {
		return nil
	}
	err := wiped(s.id)
	s.handleRejection(by, err)
	return err
}

// handleRejection handles a peer's rejection of this member.
func (s *Server) handleRejection(by group.MemberID, err error) {
	if errors.Is(err, transport.ErrLeftBehind) {
		s.leftBehind(by, err)
		return
	}
	wiped, removed := errors.Is(err, transport.ErrWiped), errors.Is(err, transport.ErrRemoved)
	if !wiped && !removed {
		return
	}
	s.tasks.GoWhenStarted(func() {
		if removed {
			// The replica counts these removal reports, and stops once its vote is no longer
			// needed.
			s.member.HandleRemoved(by)
			return
		}
		if !s.disputesDisk(by) {
			s.fail(fmt.Errorf("%w (reported by member %s): %w", ErrWiped, by, err))
		}
	})
}

// newDiskID returns a random ID for a data directory.
func newDiskID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// runStopWatcher waits for the replica to stop. If the member was removed, it records that in the
// data directory.
func (s *Server) runStopWatcher(context.Context) {
	defer close(s.ended)
	<-s.member.Done()
	if err := s.Err(); !errors.Is(err, ErrRemoved) {
		return
	}
	err := s.updateIdentity(func(id *datadir.Identity) { id.Removed = true })
	if err != nil {
		s.cfg.Logger.Warn("failed to record this member's removal in the data directory", "error", err)
	}
	s.cfg.Logger.Info("this member was removed from the cluster; stopping",
		"member-id", s.id.String())
}

// updateIdentity modifies the data directory's identity file while the member is running.
func (s *Server) updateIdentity(change func(*datadir.Identity)) error {
	s.identityMu.Lock()
	defer s.identityMu.Unlock()
	have, err := s.dir.Read()
	if err != nil {
		return err
	}
	next := have
	if change(&next); next == have {
		return nil
	}
	return s.dir.Write(next)
}
