package logical

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/storage/clusterlist"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/replica/group"
)

// Limits and defaults.
const (
	// MaxClusters limits the logical clusters of a root, not counting deleted ones.
	MaxClusters = 1000
	// MaxReplicas limits the members of a logical cluster.
	MaxReplicas = 7
	// DefaultReplicas applies unless the root has a single member, or two and a witness.
	DefaultReplicas = 3
	// FirstPort is the lowest port that is assigned automatically.
	FirstPort = 24001
	// DefaultKeep is how long the data of a deleted cluster is kept.
	DefaultKeep = 7 * 24 * time.Hour

	maxSelectors     = 16 // of each kind
	maxSelectorBytes = 253
	maxFormerNames   = 32 // of each kind
	maxPort          = 65535
	minQuotaBytes    = 1 << 20
	maxSeconds       = 10 * 365 * 24 * 60 * 60
)

// phase is the position of an entry in its life cycle.
type phase string

const (
	creating phase = clusterlist.CreatingPhase
	active   phase = clusterlist.ActivePhase
	deleted  phase = clusterlist.DeletedPhase
	purged   phase = clusterlist.PurgedPhase
)

// Entry describes a logical cluster. It is stored as JSON, in the catalog and on each machine. An
// Entry is immutable once it is shared.
type Entry struct {
	// ID is the cluster ID. It derives from the random Token, so a reused name has a new one.
	ID uint64 `json:"id,string"`
	// Version counts the changes of this entry.
	Version uint64    `json:"version"`
	Name    string    `json:"name"`
	Phase   phase     `json:"phase"`
	Created time.Time `json:"created"`
	// Origin is set by an in-place restore, to the first ID of the cluster that it continues.
	Origin uint64 `json:"origin,omitempty,string"`
	// Replaces is the running cluster that an in-place restore replaces, while the new one is being
	// created. ReplacedBy is set in the former's entry once the restore has deleted it.
	Replaces   uint64 `json:"replaces,omitempty,string"`
	ReplacedBy uint64 `json:"replacedBy,omitempty,string"`
	// DisplacedBy is the cluster that had this one's name or port when it returned to the catalog,
	// or ID if only one side of a fork deleted it. A deletion or an undelete clears it.
	DisplacedBy uint64 `json:"displacedBy,omitempty,string"`
	// Failure is why the creation was rolled back.
	Failure string `json:"failure,omitempty"`

	// Port, ServerNames and ClientNames select the cluster; see clusterspb.ClusterSettings.
	// Released is set if the port and the names of a deleted cluster are no longer reserved.
	Port        int      `json:"port,omitempty"`
	ServerNames []string `json:"serverNames,omitempty"`
	ClientNames []string `json:"clientNames,omitempty"`
	Released    bool     `json:"released,omitempty"`
	// FormerServerNames and FormerClientNames have been removed by an update. They are rejected,
	// so that their clients do not reach the root.
	FormerServerNames []string `json:"formerServerNames,omitempty"`
	FormerClientNames []string `json:"formerClientNames,omitempty"`
	// RootHash is the hash of the initial root password. MustBeClosed fails the creation of a
	// cluster that turns out to be open. Both are set only while the cluster is being created.
	RootHash     []byte `json:"rootHash,omitempty"`
	MustBeClosed bool   `json:"mustBeClosed,omitempty"`

	QuotaBytes int64         `json:"quotaBytes,omitempty"`
	Compaction time.Duration `json:"compaction,omitempty"`
	// Autopilot is set if the history is compacted as the database nears its quota.
	Autopilot bool `json:"autopilot,omitempty"`
	// Ancestry has a random ID for each of the last decisions; see recordDecision. Root has the
	// cluster ID and the lineage ID of the root that made the last one.
	Ancestry []uint32 `json:"ancestry,omitempty"`
	Root     string   `json:"root,omitempty"`

	// Machines lists where the members should run. The first is the preferred leader.
	Machines []string `json:"machines,omitempty"`
	// MovingFrom lists the earlier Machines until a move has finished. Any machine in either list
	// may then be needed for a quorum. An import begins as a move from the importing machine.
	MovingFrom []string `json:"movingFrom,omitempty"`
	// Awaited lists the machines that were down when a restore began. They are added to Machines
	// once the cluster is active.
	Awaited []string `json:"awaited,omitempty"`
	// Placed is set if no operator has named the Machines, so that autopilot may improve on them.
	Placed bool `json:"placed,omitempty"`
	// Lost lists the last machines whose copies autopilot has rebuilt.
	Lost []string `json:"lost,omitempty"`
	// Token and Founders are the initial cluster token and the initial members' peer URLs.
	// They are set only while the cluster is being created empty.
	Token    string              `json:"token,omitempty"`
	Founders map[string][]string `json:"founders,omitempty"`
	// FirstRevision is the revision with which a cluster was last restored or recovered. A copy
	// with a lower revision belongs to a history that was given up. A higher one proves nothing,
	// because another recovery of the same data starts at about the same revision. supersedes
	// therefore compares the lineage, and uses FirstRevision only to recognize a later recovery.
	FirstRevision int64 `json:"firstRevision,omitempty"`
	// Lineage is the lineage ID that a recovery has given to the cluster, or "".
	Lineage string `json:"lineage,omitempty"`
	// Abandoned lists the lineage IDs of the last recoveries that were given up with their root.
	Abandoned []string `json:"abandoned,omitempty"`
	// LastRevision is the revision that the cluster had reached when it was last deleted.
	// If the cluster had no leader, EndUnknown is set, and there may be later writes.
	LastRevision int64 `json:"lastRevision,omitempty"`
	EndUnknown   bool  `json:"endUnknown,omitempty"`
	// Keep is how long the data of a deleted cluster is kept. KeepUntil counts it from the
	// deletion; see also stored.keepUntil.
	Keep      time.Duration `json:"keep,omitempty"`
	KeepUntil time.Time     `json:"keepUntil,omitzero"`
	// CopyingSince is set while the members of a deleted cluster run, without clients, so that a
	// copy can be rebuilt or moved.
	CopyingSince time.Time `json:"copyingSince,omitzero"`
	// Voters lists the members of a deleted cluster if they are known. It distinguishes their files
	// from those of former members.
	Voters []group.MemberID `json:"voters,omitempty"`
}

var validServerName = textutil.Regexp(`^([a-z0-9_-]+\.)*[a-z0-9_-]*[a-z][a-z0-9_-]*$`)

func decodeEntry(data []byte) (*Entry, error) {
	e := new(Entry)
	if err := json.Unmarshal(data, e); err != nil {
		return nil, err
	}
	return e, e.check()
}

// check rejects a stored entry that cannot be acted on.
func (e *Entry) check() error {
	if e.ID == 0 || !clusterlist.ValidName().MatchString(e.Name) ||
		!slices.Contains([]phase{creating, active, deleted, purged}, e.Phase) ||
		e.Phase != purged && len(e.Machines) == 0 {
		return errors.New("invalid ID, name, phase or machines")
	}
	return nil
}

// newEntry validates the settings of a new cluster.
func newEntry(s *clusterspb.ClusterSettings) (*Entry, error) {
	switch {
	case !clusterlist.ValidName().MatchString(s.GetName()):
		return nil, invalid("invalid name %.80q: use at most 63 lowercase letters, digits and "+
			"dashes, with no dash at the start or the end", s.GetName())
	case s.Port > maxPort:
		return nil, invalid("invalid port %d: use 1 to %d", s.Port, maxPort)
	}
	e := &Entry{
		Name: s.Name, Phase: creating, Created: time.Now().UTC(), Port: int(s.Port),
		Autopilot: s.Autopilot,
	}
	return e, cmp.Or(e.setSpace(&s.QuotaBytes, &s.CompactionSeconds),
		e.setNames(s.ServerNames, s.ClientNames))
}

// setNames validates and replaces the names that select the cluster.
func (e *Entry) setNames(servers, clients []string) error {
	if max(len(servers), len(clients)) > maxSelectors {
		return invalid("too many names: specify at most %d of each kind", maxSelectors)
	}
	servers = slices.Clone(servers)
	for i, given := range servers {
		servers[i] = strings.ToLower(strings.TrimSuffix(given, "."))
		if len(servers[i]) > maxSelectorBytes || !validServerName().MatchString(servers[i]) {
			return invalid("invalid server name %.80q: expected a DNS name without a "+
				"wildcard or a port", given)
		}
	}
	for _, name := range clients {
		if name == "" || name == auth.Root || len(name) > maxSelectorBytes {
			return invalid("invalid client name %.80q: expected the common name of the "+
				"tenant's certificate, which must not be %s", name, auth.Root)
		}
	}
	e.FormerServerNames = without(union(e.FormerServerNames, e.ServerNames), servers...)
	e.FormerClientNames = without(union(e.FormerClientNames, e.ClientNames), clients...)
	e.ServerNames, e.ClientNames = servers, clients
	return nil
}

// without returns a copy of names that lacks the given ones.
func without(names []string, removed ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return slices.Contains(removed, name)
	})
}

// setSpace validates and sets those of the quota and the retention that are not nil.
func (e *Entry) setSpace(quotaBytes, compactionSeconds *int64) error {
	if q := quotaBytes; q != nil {
		if *q != 0 && *q < minQuotaBytes {
			return invalid("a quota of %d bytes is too small: use at least 1MiB", *q)
		}
		e.QuotaBytes = *q
	}
	if s := compactionSeconds; s != nil {
		if *s < 0 || *s > maxSeconds {
			return invalid("the compaction retention is out of range: use at most 10 years")
		}
		e.Compaction = time.Duration(*s) * time.Second
	}
	return nil
}

func (e *Entry) settings() *clusterspb.ClusterSettings {
	return &clusterspb.ClusterSettings{
		Name: e.Name, Port: uint32(e.Port), ServerNames: e.ServerNames, ClientNames: e.ClientNames,
		QuotaBytes: e.QuotaBytes, CompactionSeconds: int64(e.Compaction / time.Second),
		Autopilot: e.Autopilot,
	}
}

// live reports whether the cluster has not been deleted.
func (e *Entry) live() bool { return e.Phase == creating || e.Phase == active }

// runs reports whether the cluster's members should be running.
func (e *Entry) runs() bool { return e.live() || e.isCopying() }

func (e *Entry) isCopying() bool { return !e.CopyingSince.IsZero() }

// ownsPort reports whether the machines should listen on the cluster's port.
func (e *Entry) ownsPort() bool { return e.live() && e.Replaces == 0 }

// isRolledBack reports whether the cluster was given up before it admitted a client. Port tells the
// two kinds of purged entries apart: Entry.in clears it when it purges an unfinished creation,
// whereas a cluster that has served keeps it, so that unusedPort does not assign it again.
func (e *Entry) isRolledBack() bool { return e.Phase == purged && e.Port == 0 }

// isKept reports whether the cluster is deleted, and its data has not been given up with
// "--keep 1s". That lasts until the data is erased, which can be after KeepUntil.
func (e *Entry) isKept() bool { return e.Phase == deleted && e.Keep != time.Second }

// matches reports whether name is the cluster's name or ID.
func (e *Entry) matches(name string) bool { return name == e.Name || name == e.hexID() }

func (e *Entry) hexID() string { return strconv.FormatUint(e.ID, 16) }

// dirName names the cluster's directory on each machine and in the archive.
func (e *Entry) dirName() string { return clusterlist.DirName(e.Name, e.ID) }

// in returns a copy of e in another phase.
func (e *Entry) in(p phase) *Entry {
	next := *e
	next.Phase, next.Token, next.Founders = p, "", nil
	next.RootHash, next.MustBeClosed, next.Replaces = nil, false, 0
	next.CopyingSince = time.Time{}
	if e.Phase == creating {
		next.Machines, next.MovingFrom, next.Awaited = slices.Concat(e.Machines, e.Awaited), nil,
			nil
	}
	switch {
	case p == active:
		next.Keep, next.KeepUntil, next.Released = 0, time.Time{}, false
		next.ReplacedBy, next.DisplacedBy, next.Voters = 0, 0, nil
	case p == purged && e.Phase == creating: // no client has used the port or the names
		next.Port, next.ServerNames, next.ClientNames = 0, nil, nil
		next.FormerServerNames, next.FormerClientNames = nil, nil
	}
	return &next
}

// movedTo returns a copy of e that runs on other machines.
func (e *Entry) movedTo(machines []string) *Entry {
	next := *e
	next.Machines, next.MovingFrom, next.Voters = machines, e.holders(), nil
	return &next
}

// holders returns the machines that may have data that the cluster needs.
func (e *Entry) holders() []string { return union(e.Machines, e.MovingFrom) }

// union returns the names of all lists, sorted and without duplicates.
func union(lists ...[]string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(lists...))))
}

// view is an immutable set of entries, with indexes.
type view struct {
	entries map[uint64]*Entry
	// sorted has the live entries first, oldest first, and then the others, newest first. If two
	// entries claim a name, the first in this order has it. Unfinished in-place restores follow
	// the other live entries.
	sorted                     []*Entry
	byServerName, byClientName map[string]*Entry
	// drained lists the machines that are excluded from placement, and removed those that
	// machinesRecord shows as removed. Any other machine is expected, even if the root lacks it.
	drained, removed []string
	// ownDrains is the version of catalog.ownDrains.
	ownDrains uint64
	// unknownEntry is the path of an entry's file that is unread or corrupt, and of which the
	// catalog has no record. It is empty if the view has all entries.
	unknownEntry string
}

func newView(entries map[uint64]*Entry, drained []string) *view {
	v := &view{
		entries: entries, drained: drained,
		byServerName: make(map[string]*Entry), byClientName: make(map[string]*Entry),
	}
	v.sorted = slices.SortedFunc(maps.Values(entries), func(a, b *Entry) int {
		older := cmp.Or(a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID))
		switch {
		case a.live() && b.live():
			return cmp.Or(cmp.Compare(a.Replaces, b.Replaces), older)
		case a.live():
			return -1
		case b.live():
			return 1
		}
		return -older
	})
	for _, e := range slices.Backward(v.sorted) { // any current name overrides a former one
		v.index(e, e.FormerServerNames, e.FormerClientNames)
	}
	for _, e := range slices.Backward(v.sorted) {
		v.index(e, e.ServerNames, e.ClientNames)
	}
	return v
}

func (v *view) index(e *Entry, servers, clients []string) {
	if e.Released {
		return
	}
	for _, name := range servers {
		v.byServerName[name] = e
	}
	for _, name := range clients {
		v.byClientName[name] = e
	}
}

// find returns the entry in one of the phases that has the given name or ID. A live cluster takes
// precedence over deleted ones, of which several may have the name, and over its own restore.
func (v *view) find(name string, phases ...phase) (*Entry, error) {
	var found []*Entry
	for _, e := range v.sorted {
		if e.matches(name) && slices.Contains(phases, e.Phase) &&
			(len(found) == 0 || found[0].live() == e.live() && found[0].ID != e.Replaces) {
			found = append(found, e)
		}
	}
	return onlyMatch(name, found)
}

// findArchived returns the cluster with an ID, or the latest one of the tenant with a name. An
// archive outlasts its cluster, so no phase takes precedence.
func (v *view) findArchived(name string) (*Entry, error) {
	return onlyMatch(name, slices.DeleteFunc(slices.Clone(v.sorted), func(e *Entry) bool {
		return !e.matches(name) || !e.hasServed() ||
			name == e.Name && e.TenantIn(v.sorted)[0] != e
	}))
}

func onlyMatch(name string, found []*Entry) (*Entry, error) {
	switch len(found) {
	case 0:
		return nil, notFound(name)
	case 1:
		return found[0], nil
	}
	var ids []string
	for _, e := range found {
		ids = append(ids, fmt.Sprintf("%x: %s, created %s", e.ID, e.Phase,
			e.Created.Format(time.RFC3339)))
	}
	return nil, invalid("several logical clusters have the name %s: specify one of their IDs "+
		"instead (%s)", name, strings.Join(ids, "; "))
}

// competesWith reports whether e is live, and is neither other nor the opposite side of its
// in-place restore.
func (e *Entry) competesWith(other *Entry) bool {
	return e.live() && e.ID != other.ID && e.ID != other.Replaces &&
		(other.Phase != active || e.Replaces != other.ID)
}

// rival returns a live cluster that has the name, the port or a TLS name of e, and an error that
// states which.
func (v *view) rival(e *Entry) (*Entry, error) {
	for _, other := range v.sorted {
		switch {
		case !other.competesWith(e):
			continue
		case other.Name == e.Name && other.Replaces != 0:
			return other, exists("logical cluster %s is already being restored: wait for that to "+
				"finish, or cancel it with \"kvorum cluster delete %x\"", e.Name, other.ID)
		case other.Name == e.Name:
			return other, exists("logical cluster %s already exists: see \"kvorum cluster status "+
				"%[1]s\", or choose another name", e.Name)
		case other.Port == e.Port:
			return other, exists("port %d belongs to logical cluster %s: choose another port",
				e.Port, other.Name)
		}
		for _, names := range [][2][]string{
			{e.ServerNames, other.ServerNames}, {e.ClientNames, other.ClientNames},
		} {
			for _, name := range names[0] {
				if slices.Contains(names[1], name) {
					return other, exists("the name %q selects logical cluster %s: "+
						"choose another one", name, other.Name)
				}
			}
		}
	}
	return nil, nil
}

// checkFree returns an error unless e may be live next to the other entries.
func (v *view) checkFree(e *Entry) error {
	if _, err := v.rival(e); err != nil {
		return err
	}
	live := 0
	for _, other := range v.sorted {
		if other.competesWith(e) {
			live++
		}
	}
	if live >= MaxClusters {
		return rejected("there are already %d logical clusters, which is the limit: delete one, "+
			"or use another root cluster", MaxClusters)
	}
	return nil
}

// checkPortReuse rejects the port of a deleted cluster, whose clients would reach e, unless e has
// that cluster's name or is restored from it. Only the port's latest owner counts, because it has
// taken over the clients of the earlier ones.
func (v *view) checkPortReuse(e *Entry, source string) error {
	for _, old := range v.sorted {
		if e.Port != 0 && old.Port == e.Port && !old.Released {
			if old.live() || old.Name == e.Name || old.matches(source) {
				return nil // checkFree rejects the port of a live rival
			}
			return exists("clients of deleted logical cluster %s may still use port %d: choose "+
				"another port, or run \"kvorum cluster delete %x --release-names\"", old.Name,
				e.Port, old.ID)
		}
	}
	return nil
}

// unusedPort returns the lowest port from first on that no cluster has ever had, so that a client
// of a deleted cluster does not reach a new one. It returns 0 if there is none.
func (v *view) unusedPort(first int) int {
	used := make(map[int]bool)
	for _, e := range v.sorted {
		used[e.Port] = true
	}
	for port := first; port <= maxPort; port++ {
		if !used[port] {
			return port
		}
	}
	return 0
}

// isReplicated reports whether the cluster has had a voter on each of several machines.
func (e *Entry) isReplicated() bool {
	return e.Active() && len(e.Machines) > 1 && e.MovingFrom == nil
}
