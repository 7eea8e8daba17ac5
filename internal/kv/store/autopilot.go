package store

import (
	"maps"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// metaAutopilot is the key of the JSON-encoded Autopilot. It is absent until the first change.
	metaAutopilot = "mautopilot"
	// MaxActionsPerKind limits the journal. Each kind has its own limit, so that frequent
	// compactions do not displace the record of a replacement.
	MaxActionsPerKind = 16
)

// Autopilot is the replicated state of autopilot. It is immutable.
type Autopilot struct {
	// QuotaBytes is the automatic quota, or 0 if none has been set.
	QuotaBytes int64 `json:"quotaBytes,omitempty"`
	// Journal holds the latest actions, oldest first.
	Journal []JournalEntry `json:"journal,omitempty"`
	// Counts is the number of actions of each kind since the cluster was bootstrapped.
	Counts map[command.ActionKind]uint64 `json:"counts,omitempty"`
	// Last is the latest replacement, on which the rate limit is based.
	Last Replacement `json:"last,omitzero"`
	// Locations has at most one element for each member; see Location.
	Locations []command.Location `json:"locations,omitempty"`
}

// JournalEntry is an action and its position among all actions, counting from 1.
type JournalEntry struct {
	Sequence uint64 `json:"sequence"`
	command.Action
}

// Replacement describes a member replacement that autopilot started.
type Replacement struct {
	// Old is the member that lost its data, and New is the learner that replaces it.
	Old  group.MemberID `json:"old"`
	New  group.MemberID `json:"new"`
	Name string         `json:"name"`
	Time time.Time      `json:"time"`
	// Streak counts the consecutive replacements of members with this name, including this one.
	Streak int `json:"streak"`
}

// AutopilotChange marks a MemberChange as a replacement by autopilot.
type AutopilotChange struct {
	Replacement Replacement    `json:"replacement"`
	Action      command.Action `json:"action"`
}

func (c *AutopilotChange) isValid() bool {
	return c.Action.Valid() && len(c.Replacement.Name) <= maxNameBytes
}

// Sequence returns the number of actions since the cluster was bootstrapped.
func (p Autopilot) Sequence() uint64 {
	if len(p.Journal) == 0 {
		return 0
	}
	return p.Journal[len(p.Journal)-1].Sequence
}

// HasRun reports whether a member of the cluster has run with autopilot.
func (p Autopilot) HasRun() bool { return len(p.Locations)+len(p.Journal) > 0 }

// Location returns where a member last reported its files, and whether it has reported them.
func (p Autopilot) Location(id group.MemberID) (command.Location, bool) {
	for _, l := range p.Locations {
		if l.Member == id {
			return l, true
		}
	}
	return command.Location{}, false
}

// withAction returns a copy of p with the action counted and added to the journal. If its kind then
// exceeds MaxActionsPerKind, the oldest action of that kind is dropped.
func (p Autopilot) withAction(a command.Action) Autopilot {
	// Readers share the journal and the counts of p, so both are copied.
	p.Journal = append(slices.Clone(p.Journal), JournalEntry{p.Sequence() + 1, a})
	counts := map[command.ActionKind]uint64{}
	maps.Copy(counts, p.Counts)
	counts[a.Kind]++
	p.Counts = counts
	if counts[a.Kind] > MaxActionsPerKind {
		hasSameKind := func(e JournalEntry) bool { return e.Kind == a.Kind }
		oldest := slices.IndexFunc(p.Journal, hasSameKind)
		p.Journal = slices.Delete(p.Journal, oldest, oldest+1)
	}
	return p
}

// autopilotRow holds the state of autopilot.
type autopilotRow struct{ cell[Autopilot] }

func (r *autopilotRow) write(b pebbledb.Batch) error {
	return writeJSON(b, metaAutopilot, "autopilot state", r.load())
}

func (r *autopilotRow) read(db pebbledb.Reader) error {
	r.value = new(Autopilot)
	return readJSON(db, metaAutopilot, "autopilot state", r.value)
}

// changeAutopilot executes a command of autopilot. Several members may propose the same compaction
// or clear the same alarm, and only the command that has an effect is recorded.
func (a *applier) changeAutopilot(req *pb.InternalRaftRequest, c *command.Autopilot) error {
	switch {
	case req.Compaction != nil:
		if err := a.Compact(req.Compaction.Revision); err != nil {
			return err
		}
		a.compacted = true
	case req.Alarm != nil:
		const replayed = false // etcd has no autopilot
		resp, err := a.alarm(req.Alarm, replayed)
		if err != nil {
			return err
		}
		if len(resp.Alarms) == 0 {
			return nil // the alarm has been cleared already
		}
	}
	state := a.autopilot.load()
	if c.Action != nil {
		state = state.withAction(*c.Action)
	}
	if c.QuotaBytes != 0 {
		state.QuotaBytes = c.QuotaBytes
	}
	if c.Location != nil {
		// Dropping the locations of removed members bounds the list.
		config := a.members.load().Config
		others := slices.DeleteFunc(slices.Clone(state.Locations), func(l command.Location) bool {
			return l.Member == c.Location.Member || !config.Contains(l.Member)
		})
		state.Locations = append(others, *c.Location)
	}
	a.autopilot.set(state)
	return nil
}

// recordReplacement records a configuration change if autopilot has proposed it. The record and the
// new member are in one entry, so the rate limit survives a leader change (invariant R44).
func (a *applier) recordReplacement(c *group.ConfigChange) {
	// CheckConfig has already rejected a change that cannot be decoded.
	change, _ := DecodeMemberChange(c.Change.Context)
	if change.Autopilot == nil {
		return
	}
	if a.level.load() < level.Autopilot {
		return // an older member ignores the field, and all members must store the same state
	}
	state := a.autopilot.load().withAction(change.Autopilot.Action)
	state.Last = change.Autopilot.Replacement
	a.autopilot.set(state)
}

// Autopilot returns the state of autopilot. It is at least as new as the result of an earlier call
// to MemberTable.
func (r *metadataReader) Autopilot() Autopilot {
	g := r.db.acquire()
	defer r.db.release(g)
	return g.tables().autopilot.load()
}
