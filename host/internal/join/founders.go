package join

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// Founders describes the initial state of a group. It is stored as JSON in the identity file.
type Founders struct {
	Peers   []hoststate.Peer `json:"founders"` // sorted by ID
	Level   uint64           `json:"level"`
	Version uint64           `json:"version"`
}

// Encode returns the text that members store and compare.
func (f Founders) Encode() string {
	text, err := json.Marshal(f)
	if err != nil {
		panic(err) // cannot fail for strings and integers
	}
	return string(text)
}

// decodeFounders returns no founders for a text that does not describe a valid group.
func decodeFounders(text string) (f Founders) {
	if json.Unmarshal([]byte(text), &f) != nil ||
		(&hoststate.MemberTable{Peers: f.Peers}).Check() != nil {
		return Founders{}
	}
	return f
}

// GroupID depends on the whole initial state, so members with different ones never connect.
func (f Founders) GroupID() uint64 {
	sum := sha256.Sum256([]byte(f.Encode()))
	return binary.BigEndian.Uint64(sum[:]) | 1
}

func (f Founders) includes(id group.MemberID) bool {
	return slices.ContainsFunc(f.Peers, func(p hoststate.Peer) bool { return p.ID == id })
}

// Names returns the sorted names, separated by commas.
func (f Founders) Names() string {
	var names []string
	for _, p := range f.Peers {
		names = append(names, p.Name)
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}

// bootstrapPending is a reason to wait that occurs in every normal start of a new group.
type bootstrapPending struct{ error }

// tryBootstrap advances the bootstrap, given that none of the contacts has a group. It returns nil
// if the member has started, and otherwise the reason to wait.
func (j *Joiner) tryBootstrap(contacts []contact) error {
	f, err := j.proposeFounders(contacts)
	if err != nil {
		return err
	}
	err = j.cfg.WithIdentity(func(id *datadir.Identity) error { return j.agree(id, f) })
	if err != nil {
		return err
	}
	for _, c := range contacts {
		if f.includes(c.ID()) && c.members.GetFounders() != f.Encode() {
			return bootstrapPending{fmt.Errorf("%q has not found the same members yet (%s)",
				c.Hello.GetName(), f.Names())}
		}
	}
	return j.cfg.Found(f)
}

// proposeFounders returns this member and the contacts, if they are the expected members.
func (j *Joiner) proposeFounders(contacts []contact) (Founders, error) {
	own, expect := j.cfg.Versions, j.cfg.Expect
	f := Founders{[]hoststate.Peer{j.cfg.Self}, own.Level, own.Version}
	for _, c := range contacts {
		h := c.Hello
		if h.GetExpect() == 0 || f.includes(c.ID()) {
			continue // it only joins, or it responded at two addresses
		}
		if int(h.GetExpect()) != expect {
			return f, fmt.Errorf("%q expects %d members, but this member expects %d: use the same "+
				"--bootstrap-expect on all members", h.GetName(), h.GetExpect(), expect)
		}
		if err := j.checkInitialData(c.Result); err != nil {
			return f, err
		}
		f.Peers = append(f.Peers, hoststate.Peer{
			Name: h.GetName(), ID: c.ID(), Address: h.GetAddress(),
		})
		f.Level, f.Version = min(f.Level, h.GetLevel()), min(f.Version, h.GetVersion())
	}
	slices.SortFunc(f.Peers, func(a, b hoststate.Peer) int { return cmp.Compare(a.ID, b.ID) })
	if err := (&hoststate.MemberTable{Peers: f.Peers}).Check(); err != nil {
		return f, fmt.Errorf("%w: give each member its own --raft_id and --address", err)
	}
	// An address that does not respond may belong to a running group.
	if failed := failures(contacts); len(f.Peers) < expect || len(failed) > 0 {
		found := fmt.Sprintf("found %d of %d members (%s), "+
			"and every address in --join must respond", len(f.Peers), expect, f.Names())
		return f, bootstrapPending{errors.New(strings.Join(append([]string{found}, failed...),
			"; "))}
	}
	if len(f.Peers) > expect {
		return f, fmt.Errorf("found %d members (%s), but --bootstrap-expect is %d: "+
			"set it to %[1]d on all members", len(f.Peers), f.Names(), expect)
	}
	return f, nil
}

// agree saves the founders, and then publishes them.
func (j *Joiner) agree(id *datadir.Identity, f Founders) error {
	text, saved := f.Encode(), decodeFounders(id.InitialState)
	switch {
	case j.ctx.Err() != nil:
		return replica.ErrStopped
	case id.Cluster != 0:
		return fmt.Errorf("this member was added to group %x, but no member of that group "+
			"responds: start one, or delete %s if the group no longer exists", id.Cluster,
			j.cfg.Dir.Path())
	case len(saved.Peers) > 0 && saved.Names() != f.Names():
		return fmt.Errorf("this member agreed to bootstrap a group of %s, but found %s: start the "+
			"missing members or, if that group never started, delete %s and restart this member",
			saved.Names(), f.Names(), j.cfg.Dir.Path())
	case text != id.InitialState:
		next := *id
		next.InitialState = text
		if err := j.cfg.Dir.Write(next); err != nil {
			return err
		}
		id.InitialState = text
	}
	j.Publish(text)
	return nil
}

// resumeBootstrap completes a call of Config.Found that was interrupted.
func (j *Joiner) resumeBootstrap() (resumed bool, err error) {
	var saved datadir.Identity
	_ = j.cfg.WithIdentity(func(id *datadir.Identity) error {
		saved = *id
		return nil
	})
	f := decodeFounders(saved.InitialState)
	if f.GroupID() != saved.Cluster {
		return false, nil
	}
	return true, j.cfg.Found(f)
}

// Publish sets the result of Founders. The identity must already hold the text durably.
func (j *Joiner) Publish(founders string) { j.founders.Store(&founders) }

// Founders returns the founders that this member has agreed to, in encoded form.
func (j *Joiner) Founders() string { return *j.founders.Load() }
