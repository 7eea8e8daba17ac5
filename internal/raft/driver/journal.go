package driver

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// maxRecords limits a journal. The oldest records are dropped.
const maxRecords = 64

// JournalEvent is replica.Event.
type JournalEvent struct {
	Number                      uint64
	At                          time.Time
	Text                        string
	FirstReplaced, LastReplaced group.Index
}

// record is an event whose text is formatted when it is read, because Raft knows no names.
type record struct {
	JournalEvent
	format string
	args   []any
}

// JournalConfig describes the member of a Journal.
type JournalConfig struct {
	Self group.MemberID
	// Last is the end of the member's log at its start.
	Last history.Point
	// Status returns Raft's current state. Only Received calls it.
	Status        func() core.Status
	ElectionTicks int
	Now           func() time.Time
}

// Journal holds the recent events of one member. Its methods are safe for concurrent use, unless
// noted otherwise.
type Journal struct {
	cfg JournalConfig

	// The member's event loop owns these fields.
	last          history.Point // the end of the log, including pending writes
	heartbeatTerm group.Term    // the highest term of a heartbeat so far
	silentTicks   int           // since the latest heartbeat of that term

	mu      sync.Mutex
	records []record
	count   uint64 // the number of the newest record
	// settled is the number of the newest record that ends an election.
	settled uint64
	// objections holds the reason to refuse the latest request of each kind from each candidate.
	objections map[request]objection
}

// NewJournal returns an empty journal.
func NewJournal(cfg JournalConfig) *Journal { return &Journal{cfg: cfg, last: cfg.Last} }

// Events returns the events whose number is higher than after, oldest first.
func (j *Journal) Events(after uint64, name func(group.MemberID) string) (events []JournalEvent) {
	j.mu.Lock()
	records := slices.Clone(j.records)
	j.mu.Unlock()
	for _, r := range records {
		if r.Number > after {
			r.Text = fmt.Sprintf(r.format, named(r.args, name)...)
			events = append(events, r.JournalEvent)
		}
	}
	return events
}

// named returns args with names in the place of member IDs.
func named(args []any, name func(group.MemberID) string) []any {
	one := func(id group.MemberID) string {
		if id.IsWitness() {
			return "the witness"
		}
		return name(id)
	}
	args = slices.Clone(args)
	for i, arg := range args {
		switch arg := arg.(type) {
		case group.MemberID:
			args[i] = one(arg)
		case []group.MemberID:
			var names []string
			for _, id := range arg {
				names = append(names, one(id))
			}
			slices.Sort(names)
			args[i] = strings.Join(names, ", ")
		}
	}
	return args
}

func (j *Journal) add(e JournalEvent, format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.addLocked(record{e, format, args})
}

// addOnce skips a repetition within one election. A request goes to every voter, and an isolated
// member repeats it for as long as it is isolated.
func (j *Journal) addOnce(format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	isRepeated := slices.ContainsFunc(j.records, func(r record) bool {
		return r.Number > j.settled && r.format == format && reflect.DeepEqual(r.args, args)
	})
	if !isRepeated {
		j.addLocked(record{format: format, args: args})
	}
}

// settle records the end of an election.
func (j *Journal) settle(format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.addLocked(record{format: format, args: args})
	j.settled = j.count
}

func (j *Journal) addLocked(r record) {
	j.count++
	r.Number = j.count
	r.At = j.cfg.Now()
	if len(j.records) == maxRecords {
		j.records = slices.Delete(j.records, 0, 1)
	}
	j.records = append(j.records, r)
}
