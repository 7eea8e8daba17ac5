package autopilot

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// DefaultReplaceInterval is the default of the minimum time between two replacements.
	DefaultReplaceInterval = 5 * time.Second
	// A member that is replaced repeatedly probably has a failing disk. After freeStreak
	// consecutive replacements, each further one doubles the interval, at most maxDoublings times.
	// A pause of streakTimeout ends the streak.
	freeStreak    = 2
	maxDoublings  = 7
	streakTimeout = time.Hour
	// MaxKept limits the sets of kept files in one data directory. Only an operator deletes them.
	MaxKept = 8
	// spareBytes is the free space that a new member needs in addition to the database.
	spareBytes = disk.MaxReserveBytes
)

// Reasons for which a member is not replaced. They are wrapped with details and a remedy.
var (
	ErrNoQuorum    = errors.New("the other members do not form a healthy quorum")
	ErrInProgress  = errors.New("another membership change is in progress")
	ErrRateLimited = errors.New("replacements are rate-limited")
	ErrAlive       = errors.New("the member still responds to the leader")
	ErrMismatch    = errors.New("the waiting process does not match the member at its address")
	ErrNoSpace     = errors.New("there is no space for a new copy of the data")
	// ErrFirstStart is returned for an initial member that has never run, and so has lost nothing.
	ErrFirstStart = errors.New("the member has never started")
)

// Cluster is a running member's knowledge of its cluster.
type Cluster struct {
	ID uint64
	// Table must be read before State and before the Request. A change is conditional on Table, so
	// it fails if any of them is outdated.
	Table store.MemberTable
	State store.Autopilot
	// Active lists the members that respond to the leader. Healthy lists those of them that have
	// verified their files and have no CORRUPT alarm. Both are empty without a quorum.
	Active, Healthy []group.MemberID
	// EngagedBy is the leader if it has committed entries with the witness in place of a peer, and
	// that peer has not caught up. It is 0 on the other members.
	EngagedBy group.MemberID
	// DatabaseBytes is the size of the database on disk.
	DatabaseBytes int64
	// Interval is the minimum time between two replacements.
	Interval time.Duration
	Now      time.Time
}

// At returns the members that are registered at the same peer URLs as m: m itself and, during a
// replacement, the member that it replaces or that replaces it.
func At(t store.MemberTable, m store.Member) []store.Member {
	return slices.DeleteFunc(slices.Clone(t.Rows), func(o store.Member) bool {
		return !slices.Equal(o.PeerURLs, m.PeerURLs)
	})
}

// Plan decides on the request of the process at the address of the members in at. It returns the ID
// under which the process may join. If that member must be added first, it also returns the change
// that adds it as newID (invariant R44).
func (c Cluster) Plan(
	at []store.Member, r bootstrap.RepairRequest, newID group.MemberID,
) (group.MemberID, *membership.Change, error) {
	old := at[0]
	if i := slices.IndexFunc(at, func(m store.Member) bool { return m.IsLearner }); i >= 0 {
		old = at[i] // during a replacement, the address belongs to the learner
	}
	if err := c.checkIdentity(old, r); err != nil {
		return 0, nil, err
	}
	switch unused := !membership.Started(old) && r.Member != old.ID; {
	case unused && old.IsLearner && (r.Empty || old.ID == c.State.Last.New || old.Replaces != 0):
		if len(c.Healthy) == 0 { // the table may be outdated
			return 0, nil, c.MayReplace(old)
		}
		return old.ID, nil, nil
	case unused:
		return 0, nil, ErrFirstStart
	}
	if err := c.MayReplace(old); err != nil {
		return 0, nil, err
	}
	if slices.Contains(c.Active, old.ID) {
		return 0, nil, fmt.Errorf("%w: if that continues, two processes run as %q: stop one",
			ErrAlive, old.Name)
	}
	if err := c.checkSpace(r); err != nil {
		return 0, nil, err
	}
	return newID, c.change(old, r, newID), nil
}

// checkIdentity rejects a process that was started with wrong flags or without its disk.
func (c Cluster) checkIdentity(old store.Member, r bootstrap.RepairRequest) error {
	mismatch := func(format string, args ...any) error {
		return fmt.Errorf("%w: %s; or, if the change is intended, run "+
			"\"kvorum member replace %s %s\"", ErrMismatch, fmt.Sprintf(format, args...), old.ID,
			strings.Join(old.PeerURLs, ","))
	}
	if r.Cluster != 0 && r.Cluster != c.ID {
		return fmt.Errorf("%w: its data directory belongs to cluster %x, "+
			"not to %x: correct --data-dir", ErrMismatch, r.Cluster, c.ID)
	}
	if _, other := c.Table.Lookup(r.Member); other && r.Member != old.ID &&
		r.Member != old.Replaces {
		return fmt.Errorf("%w: its data directory belongs to member %s: correct --data-dir",
			ErrMismatch, r.Member)
	}
	if old.Name != "" && old.Name != r.Name {
		return mismatch("it is named %q: start it with --name %q", r.Name, old.Name)
	}
	was, known := c.State.Location(old.ID)
	if !known && old.ID == c.State.Last.New { // it records its own location after its promotion
		was, known = c.State.Location(c.State.Last.Old)
	}
	switch now := r.Location; {
	case !known:
	case was.DataDir != now.DataDir:
		return mismatch("its data directory is %q: start it with --data-dir %q", now.DataDir,
			was.DataDir)
	case was.LogDir != now.LogDir:
		return mismatch("its --wal-dir is %q: start it with --wal-dir %q", now.LogDir, was.LogDir)
	case unmounted(was.DataMount, now.DataMount):
		return mismatch("no disk is mounted at %q: mount it and restart the member", was.DataMount)
	case unmounted(was.LogMount, now.LogMount):
		return mismatch("no disk is mounted at %q: mount it and restart the member", was.LogMount)
	case fellBack(was.DataSource, now.DataSource):
		return mismatch(volumeMoved, now.DataDir, now.DataSource, was.DataSource)
	case fellBack(was.LogSource, now.LogSource):
		return mismatch(volumeMoved, now.LogDir, now.LogSource, was.LogSource)
	}
	return nil
}

// unmounted reports whether a directory that was on the mount point was has fallen back to another
// file system. A new mount point further down is a new disk.
// Mounts that were known and can no longer be read count as missing.
func unmounted(was, now string) bool { return was != "" && !bootstrap.IsWithin(was, now) }

const volumeMoved = "%q is now the directory %q of its file system, instead of %q: mount the " +
	"disk behind the volume, and restart the container"

// fellBack is like unmounted for a container's volume, which is a mount point even if its disk is
// not mounted on the host. The volume is then a directory of the host's own file system, and so
// lies deeper in its file system than before. A new disk or a new volume of the same kind does not.
func fellBack(was, now string) bool {
	depth := func(path string) int { return strings.Count(strings.TrimSuffix(path, "/"), "/") }
	return was != "" && depth(now) > depth(was)
}

// MayReplace returns an error unless the cluster can replace the member now: the others form a
// healthy quorum, no other replacement is in progress, and the rate limit allows it.
func (c Cluster) MayReplace(old store.Member) error {
	// A witness counts, because Healthy is empty unless the leader has a quorum.
	healthy := []group.MemberID{c.Table.Config.Witness}
	var missing []string
	for _, m := range c.Table.Rows {
		if m.ID != old.ID && slices.Contains(c.Healthy, m.ID) {
			healthy = append(healthy, m.ID)
		} else if !m.IsLearner {
			missing = append(missing, m.Name)
		}
	}
	if len(c.Healthy) == 0 {
		return fmt.Errorf("%w: the cluster has no leader with a quorum. Autopilot never forces a "+
			"new cluster: start the missing members or, if a majority has lost its data, run "+
			"\"kvorum recover\". Under a CORRUPT alarm, replace it manually", ErrNoQuorum)
	}
	if c.Table.Config.IsJoint() {
		return ErrInProgress
	}
	if !c.Table.Config.IsQuorum(healthy...) {
		return fmt.Errorf("%w: %d of %d voting members are down or damaged (%s): start them or, "+
			"if their data is lost, run \"kvorum recover\"", ErrNoQuorum, len(missing),
			len(c.Table.Config.Voters), strings.Join(missing, ", "))
	}
	if c.EngagedBy == old.ID {
		// The others respond, but the witness would deny them its vote.
		return fmt.Errorf("%w: they lack writes that this member acknowledged with the witness, "+
			"and must catch up first", ErrNoQuorum)
	}
	for _, m := range c.Table.Rows {
		replaces := m.Replaces != 0 || m.AutoPromote && m.ID == c.State.Last.New
		if m.IsLearner && m.ID != old.ID && replaces {
			return fmt.Errorf("%w: member %s (%s) has not caught up yet; if it never will, run "+
				"\"kvorum member remove %[2]s\"", ErrInProgress, m.ID, m.Name)
		}
	}
	// The two times can come from different members, so skew can shorten or double one interval.
	// The absolute value keeps a clock that was far ahead from blocking all later replacements.
	last := c.State.Last
	if wait := c.wait(old.Name); last.New != 0 && c.Now.Sub(last.Time).Abs() < wait {
		return fmt.Errorf("%w: member %s was replaced at %s, and the next replacement of %s may "+
			"start %v later (--autopilot-replace-interval)", ErrRateLimited, last.Name,
			last.Time.Format(time.RFC3339), old.Name, wait)
	}
	return nil
}

// wait returns the time that must pass between the last replacement and that of the named member.
func (c Cluster) wait(name string) time.Duration {
	return c.Interval << min(max(c.streak(name)-freeStreak, 0), maxDoublings)
}

// streak returns how often the named member has just been replaced in a row.
func (c Cluster) streak(name string) int {
	if last := c.State.Last; last.Name == name && c.Now.Sub(last.Time).Abs() < streakTimeout {
		return last.Streak
	}
	return 0
}

func (c Cluster) checkSpace(r bootstrap.RepairRequest) error {
	if r.Kept >= MaxKept {
		return fmt.Errorf("%w: %s already keeps the files of %d replacements: check the disk, "+
			"then delete those that you do not need", ErrNoSpace, r.Location.DataDir, r.Kept)
	}
	if r.FreeBytes >= 0 && r.FreeBytes < c.DatabaseBytes+spareBytes {
		// The database size is left out, so that the text does not change with every write.
		return fmt.Errorf("%w: the disk of %s must have room for the database and %s more, in "+
			"addition to the old files: free up space or enlarge the disk", ErrNoSpace,
			r.Location.DataDir, terminal.Size(spareBytes))
	}
	return nil
}

// change returns the membership change that adds newID in the place of old. A voter stays in the
// configuration until its replacement has caught up, so the quorum never shrinks.
func (c Cluster) change(
	old store.Member, r bootstrap.RepairRequest, newID group.MemberID,
) *membership.Change {
	added := store.Member{
		ID: newID, Name: r.Name, PeerURLs: old.PeerURLs, AutoPromote: true, Replaces: old.ID,
	}
	change := &membership.Change{If: c.Table.ConfigIndex, Autopilot: &store.AutopilotChange{
		Replacement: store.Replacement{
			Old: old.ID, New: newID, Name: r.Name, Time: c.Now.UTC(), Streak: c.streak(r.Name) + 1,
		},
		Action: *command.NewAction(command.ActionReplace, c.Now,
			fmt.Sprintf("replacing member %s (%s) with the new member %s", r.Name, old.ID, newID),
			r.Reason),
	}}
	if old.IsLearner {
		added.AutoPromote, added.Replaces = old.AutoPromote, old.Replaces
		change.Remove = []group.MemberID{old.ID}
	}
	change.New = []store.Member{added}
	return change
}
