package host

// Config.BootstrapExpect forms one group from N members that have the same configuration.
//
// A member that finds exactly N members without a group, and no address that fails to respond,
// saves them as its founders and publishes them. It starts once all N publish the same founders, or
// once it finds their group running. All founders are voters from the first entry, so no write
// depends on a single disk.
//
// Fewer than 2N members cannot form two groups, because a member never saves founders with
// different names, starts in one group only, and gets a new ID when it loses its disk. A group
// without a majority of its founders cannot elect a leader. 2N empty members can form two groups if
// their join addresses resolve to disjoint sets.

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/replica"
)

// maxExpectedMembers limits Config.BootstrapExpect.
const maxExpectedMembers = 15

// founders describes the initial state of a group. It is stored as JSON in the identity file.
type founders struct {
	Peers   []Peer `json:"founders"` // sorted by ID
	Level   uint64 `json:"level"`
	Version uint64 `json:"version"`
}

func (f founders) encode() string {
	text, err := json.Marshal(f)
	if err != nil {
		panic(err) // cannot fail for strings and integers
	}
	return string(text)
}

// decodeFounders returns no founders for a text that does not describe a valid group.
func decodeFounders(text string) (f founders) {
	if json.Unmarshal([]byte(text), &f) != nil || (&memberTable{Peers: f.Peers}).check() != nil {
		return founders{}
	}
	return f
}

// groupID depends on the whole initial state, so members with different ones never connect.
func (f founders) groupID() uint64 {
	sum := sha256.Sum256([]byte(f.encode()))
	return binary.BigEndian.Uint64(sum[:]) | 1
}

func (f founders) includes(id MemberID) bool {
	return slices.ContainsFunc(f.Peers, func(p Peer) bool { return p.ID == id })
}

// names returns the sorted names, separated by commas.
func (f founders) names() string {
	var names []string
	for _, p := range f.Peers {
		names = append(names, p.Name)
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}

// bootstrapPending is a reason to wait that occurs in every normal start of a new group.
type bootstrapPending struct{ error }

func (c Config) validateExpect() error {
	switch {
	case c.BootstrapExpect == 0:
		return nil
	case c.BootstrapExpect < 0 || c.BootstrapExpect > maxExpectedMembers:
		return fmt.Errorf("invalid --bootstrap-expect %d: use a number from 1 to %d, such as 3",
			c.BootstrapExpect, maxExpectedMembers)
	case c.Bootstrap:
		return errors.New("--raft_bootstrap and --bootstrap-expect are mutually exclusive: " +
			"remove --raft_bootstrap")
	case len(c.Join) == 0:
		return errors.New("--bootstrap-expect requires --join: list the addresses of all members")
	case c.State.origin().recalled != nil:
		return errors.New("host: a state restored by Recall exists on one member only: start " +
			"that member with Bootstrap instead of BootstrapExpect and Join")
	}
	return nil
}

// expectedMembers returns the size of the group that this member may bootstrap, or 0.
func (m *Member) expectedMembers() int {
	if m.cfg.Learner {
		return 0
	}
	return m.cfg.BootstrapExpect
}

// savedFounders returns the founders that this member has agreed to, in encoded form.
func (m *Member) savedFounders() string {
	if text := m.agreedFounders.Load(); text != nil {
		return *text
	}
	return ""
}

// tryBootstrap advances the bootstrap, given that none of the contacts has a group. It returns nil
// if the member has started, and otherwise the reason to wait.
func (m *Member) tryBootstrap(contacts []contact) error {
	f, err := m.proposeFounders(contacts)
	if err != nil {
		return err
	}
	if err := m.agree(f); err != nil {
		return err
	}
	for _, c := range contacts {
		if f.includes(c.id()) && c.members.GetFounders() != f.encode() {
			return bootstrapPending{fmt.Errorf("%q has not found the same members yet (%s)",
				c.hello.GetName(), f.names())}
		}
	}
	return m.startFounder(f)
}

// proposeFounders returns this member and the contacts, if they are the expected members.
func (m *Member) proposeFounders(contacts []contact) (founders, error) {
	own, expect := m.firstVersions(), m.expectedMembers()
	f := founders{[]Peer{{Name: m.cfg.ID, ID: m.id, Address: m.cfg.Address}}, own.Level,
		own.Version}
	for _, c := range contacts {
		h := c.hello
		if h.GetExpect() == 0 || f.includes(c.id()) {
			continue // it only joins, or it responded at two addresses
		}
		if int(h.GetExpect()) != expect {
			return f, fmt.Errorf("%q expects %d members, but this member expects %d: use the same "+
				"--bootstrap-expect on all members", h.GetName(), h.GetExpect(), expect)
		}
		if err := m.checkInitialData(c.probeResult); err != nil {
			return f, err
		}
		f.Peers = append(f.Peers, Peer{Name: h.GetName(), ID: c.id(), Address: h.GetAddress()})
		f.Level, f.Version = min(f.Level, h.GetLevel()), min(f.Version, h.GetVersion())
	}
	slices.SortFunc(f.Peers, func(a, b Peer) int { return cmp.Compare(a.ID, b.ID) })
	if err := (&memberTable{Peers: f.Peers}).check(); err != nil {
		return f, fmt.Errorf("%w: give each member its own --raft_id and --address", err)
	}
	// An address that does not respond may belong to a running group.
	if failed := failures(contacts); len(f.Peers) < expect || len(failed) > 0 {
		found := fmt.Sprintf("found %d of %d members (%s), and every address in --join must "+
			"respond", len(f.Peers), expect, f.names())
		return f, bootstrapPending{errors.New(strings.Join(append([]string{found}, failed...),
			"; "))}
	}
	if len(f.Peers) > expect {
		return f, fmt.Errorf("found %d members (%s), but --bootstrap-expect is %d: set it to "+
			"%[1]d "+
			"on all members", len(f.Peers), f.names(), expect)
	}
	return f, nil
}

// agree saves the founders, and then publishes them.
func (m *Member) agree(f founders) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	text, saved := f.encode(), decodeFounders(m.identity.InitialState)
	switch {
	case m.ctx.Err() != nil:
		return replica.ErrStopped
	case m.identity.Cluster != 0:
		return fmt.Errorf("this member was added to group %x, but no member of that group "+
			"responds: start one, or delete %s if the group no longer exists", m.identity.Cluster,
			m.dir.Path())
	case len(saved.Peers) > 0 && saved.names() != f.names():
		return fmt.Errorf("this member agreed to bootstrap a group of %s, but found %s: start the "+
			"missing members or, if that group never started, delete %s and restart this member",
			saved.names(), f.names(), m.dir.Path())
	case text != m.identity.InitialState:
		next := m.identity
		next.InitialState = text
		if err := m.dir.Write(next); err != nil {
			return err
		}
		m.identity.InitialState = text
	}
	m.agreedFounders.Store(&text)
	return nil
}

// resumeBootstrap completes a startFounder that was interrupted.
func (m *Member) resumeBootstrap() (resumed bool, err error) {
	m.mu.Lock()
	f, group := decodeFounders(m.identity.InitialState), m.identity.Cluster
	m.mu.Unlock()
	if f.groupID() != group {
		return false, nil
	}
	return true, m.startFounder(f)
}

// startFounder starts this member as one of the first voters of a group. If that fails, the member
// stops, as Open would have failed.
func (m *Member) startFounder(f founders) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.ctx.Err() != nil || m.replicaOrNil() != nil {
		return nil
	}
	text := f.encode()
	m.identity.Cluster, m.identity.InitialState = f.groupID(), text
	err := m.dir.Write(m.identity)
	if err == nil {
		m.agreedFounders.Store(&text)
		m.cfg.Logger.Info("bootstrapping a new group", "id", m.cfg.ID, "members", f.names())
		m.bootstrapped = len(f.Peers) == 1
		err = m.start(&memberTable{
			Peers: f.Peers, lastSession: firstSession(m.identity.Cluster),
			versions: versions{f.Level, f.Version},
		})
	}
	if err != nil {
		m.err = fmt.Errorf("bootstrap a new group: %w", err)
		m.cancel()
	}
	return err
}
