package witnessctl

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"

	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// Setting is the replicated choice of a group's witness. It changes together with the Raft
// configuration. A group that has never had a witness has none.
type Setting struct {
	// ID is the latest witness, and Location holds its record. Both are zero after a removal.
	ID       group.MemberID `json:"id,omitempty"`
	Location string         `json:"location,omitempty"`
	// PreviousID and Previous are the witness before it, which votes until its removal is complete.
	PreviousID group.MemberID `json:"previousID,omitempty"`
	Previous   string         `json:"previous,omitempty"`
}

// Provider accesses the locations of records. witness.Provider implements it.
type Provider interface {
	// Resolve validates a location and returns the form that is replicated.
	Resolve(location string) (string, error)
	// Create tests a location and creates the record of a new witness.
	Create(ctx context.Context, cluster uint64, id group.MemberID, location string) error
	// Open returns the store of a record that is at location or, unless it is empty, at
	// alternative. If the store is a fmt.Stringer, it reports the location in use.
	Open(cluster uint64, id group.MemberID, location, alternative string) group.WitnessStore
	// Delete deletes a record that was never used.
	Delete(ctx context.Context, cluster uint64, id group.MemberID, location string) error
}

// State is a member's applied view of its group.
type State struct {
	Config      group.Configuration
	ConfigIndex group.Index
	Setting     *Setting // nil if the group has never had a witness
	// Supported is set once the feature level allows a witness.
	Supported bool
}

// Group is one member of a group. Its methods are safe for concurrent use. Only State is called
// before the member has started.
type Group interface {
	State() State
	// Replica returns the member's replica, or nil if it has none.
	Replica() *replica.Member
	// Context adds a new Setting to the context of a configuration change, which may be empty.
	Context(base []byte, s Setting) []byte
	// Peer returns the name of another member and a connection to its peer port.
	Peer(id group.MemberID) (name string, conn grpc.ClientConnInterface, err error)
}

// Model returns the Controller that a group follows, or nil while it cannot be followed, and the
// number of voters that the group is meant to have. A move passes through other numbers.
type Model func() (model *Controller, voters int)

// Config configures a Controller.
type Config struct {
	Cluster uint64
	Self    group.MemberID
	Group   Group
	// Provider is nil if the program cannot use a witness.
	Provider Provider
	// Location is this member's --witness, resolved, or "". It becomes the Setting of a group that
	// has none. Afterward it is only this member's alternative path to the record.
	Location string
	// Alternative is like Location, but never becomes the Setting; see Controller.Follow.
	Alternative string
	// Model is set for a group that calls Controller.Follow.
	Model  Model
	Logger *slog.Logger
}

func (c Config) alternative() string { return cmp.Or(c.Location, c.Alternative) }

// Controller manages the witness on behalf of one member. It is safe for concurrent use.
type Controller struct {
	cfg Config
	// changing holds an element while this member changes the witness.
	changing chan struct{}
	verified verification

	mu     sync.Mutex
	stores map[group.MemberID]group.WitnessStore // of the witnesses in the Setting
	// setupErr is why the last automatic change failed, or nil.
	setupErr error
	// flushed is the witness of the configuration that was last made durable.
	flushed group.MemberID
}

// New returns a Controller. It performs no I/O.
func New(cfg Config) *Controller {
	return &Controller{
		cfg: cfg, changing: make(chan struct{}, 1),
		stores: make(map[group.MemberID]group.WitnessStore),
	}
}

// Store returns the store of a witness. It is meant for replica.Config.Witness.
func (c *Controller) Store(id group.MemberID) (group.WitnessStore, error) {
	s := c.cfg.Group.State().Setting
	switch {
	case c.cfg.Provider == nil:
		return nil, errNoProvider
	case s == nil || id != s.ID && id != s.PreviousID:
		return nil, fmt.Errorf("the location of witness %s is not known yet", id)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stores[id] == nil {
		location := s.Location
		if id != s.ID {
			location = s.Previous
		}
		maps.DeleteFunc(c.stores, func(old group.MemberID, _ group.WitnessStore) bool {
			return old != s.ID && old != s.PreviousID
		})
		c.stores[id] = c.cfg.Provider.Open(c.cfg.Cluster, id, location, c.cfg.alternative())
	}
	return c.stores[id], nil
}

// localLocation returns the location at which this member finds the record of a Setting.
func (c *Controller) localLocation(s Setting) string {
	if store, err := c.Store(s.ID); err == nil {
		if named, ok := store.(fmt.Stringer); ok {
			return named.String()
		}
	}
	return s.Location
}
