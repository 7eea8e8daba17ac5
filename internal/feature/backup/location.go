package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/archive"
)

// A directory whose mount is missing looks like a new archive. Each member therefore remembers
// which archive it has seen, and on which volume. It writes nothing while that volume is not
// mounted. If the archive has vanished otherwise, the leader starts a new one, because some backup
// is better than none, and the members report that.

const (
	// locationFile is in the data directory. Older releases ignore names that start with a dot.
	locationFile     = ".archive"
	maxLocationBytes = 64 << 10
	// locationInterval is the time between two checks of the location.
	locationInterval = 10 * time.Second
	// maxEmptyChecks is how often a new location may be found empty while there is a leader.
	maxEmptyChecks = 6
)

// location is the content of locationFile.
type location struct {
	// Disk is the ID of the data directory, so that a later member there ignores the file.
	Disk     string    `json:"disk"`
	Location string    `json:"location"`
	Began    time.Time `json:"began"`
	// BeganUnknown is set if Began is zero only because the first run was unreadable.
	BeganUnknown bool `json:"began_unknown,omitempty"`
	// Mount is the result of mountOf for the location.
	Mount string `json:"mount,omitempty"`
	// Lost is Began of the last archive that was replaced while its volume was not mounted.
	Lost time.Time `json:"lost,omitzero"`
	// Accepted lists the values of Origin.Accepted that have taken effect. Each does so only once,
	// because an accepted directory reappears whenever a volume that covers it is unmounted.
	Accepted []time.Time `json:"accepted,omitempty"`
	// Joined is disks.joined.
	Joined string `json:"joined,omitempty"`

	unsaved bool // the file is out of date
}

// readLocation returns the zero value if the file is missing, unusable or another member's.
func readLocation(fs vfs.FS, home, diskID string) location {
	if l := readAnyLocation(fs, home); l.Disk == diskID {
		return l
	}
	return location{}
}

func readAnyLocation(fs vfs.FS, home string) (l location) {
	f, err := disk.Rereading(fs).Open(fs.PathJoin(home, locationFile))
	if err != nil {
		return l
	}
	defer f.Close()
	if json.NewDecoder(io.LimitReader(f, maxLocationBytes)).Decode(&l) != nil {
		return location{}
	}
	return l
}

// Forget is called for a member that starts without an archive. It returns the location that the
// member used in its previous run, or "".
func Forget(fs vfs.FS, home, diskID string) string {
	l := readLocation(fs, home, diskID)
	if l.Location != "" {
		_ = fs.Remove(fs.PathJoin(home, locationFile)) // otherwise the next start reports it again
	}
	return l.Location
}

// problem compares the archive that a member has seen with the one that it now finds at the
// location at. emptyChecks counts how often that was empty.
func (l location) problem(at string, found archive.Origin, emptyChecks int) string {
	switch known := l.Location == at; {
	case found.Empty && known:
		return at + " is empty, but held this cluster's backup: check that its volume is mounted"
	case found.Empty && emptyChecks > maxEmptyChecks:
		return at + " is empty on this member: check that its volume is mounted, and that all " +
			"members have the same --archive"
	case known && !l.recognizes(found) && !l.isNewlyAccepted(found):
		return fmt.Sprintf("%s holds another archive, begun at %s, and the previous backups are "+
			"missing: mount their volume or, if they are lost, run \"kvorum archive accept %s\"",
			at, found.Began.UTC().Format(time.RFC3339), textutil.ShellWord(at))
	}
	return ""
}

// recognizes reports whether found can be the current archive, or the lost one that it replaced.
func (l location) recognizes(found archive.Origin) bool {
	return l.BeganUnknown || found.Began.IsZero() || found.Began.Equal(l.Began) ||
		found.Began.Equal(l.Lost)
}

// followReturn returns l for the archive that was found if the earlier backups have returned to it.
// That happens when deleted objects are recovered after the archive was restarted: the first run
// then has the new archive's time, because the recovery does not replace newer objects.
func (l location) followReturn(
	ctx context.Context, store archive.Store, found archive.Origin,
) location {
	if l.Location != store.String() || l.recognizes(found) {
		return l
	}
	c, err := archive.Load(ctx, store)
	if err != nil { // the next check tries again
		return l
	}
	isEarlier := func(b archive.Base) bool {
		return !b.Time.Before(l.Began) && b.Time.Before(found.Began)
	}
	for _, h := range c.Histories {
		if slices.ContainsFunc(h.Bases, isEarlier) {
			l.Began, l.unsaved = found.Began, true
			break
		}
	}
	return l
}

func (l location) isNewlyAccepted(found archive.Origin) bool {
	return !found.Accepted.IsZero() && !slices.ContainsFunc(l.Accepted, found.Accepted.Equal)
}

// runLocationChecks checks the location, and keeps locationFile up to date, until ctx is done.
func (a *Archiver) runLocationChecks(ctx context.Context, seen location) {
	if joined := a.disks.awaitJoined(ctx); joined != "" {
		a.disks.setJoined(joined)
		seen.Joined = joined
		seen.unsaved = !a.saveLocation(seen)
	}
	at, emptyChecks := a.cfg.Archive.Store.String(), 0
	for ctx.Err() == nil {
		found, err := archive.ReadOrigin(ctx, a.cfg.Archive.Store)
		if err != nil { // the recorder reports it
			wait.For(ctx, locationInterval)
			continue
		}
		emptyChecks++
		// Only a leader starts an archive, so an empty location is expected while there is none.
		if !found.Empty || a.cfg.Group.Leadership().Leader == 0 {
			emptyChecks = 0
		}
		seen = seen.followReturn(ctx, a.cfg.Archive.Store, found)
		problem := seen.problem(at, found, emptyChecks)
		a.setMisplaced(problem)
		a.origin.Store(&found)
		if problem == "" && !found.Empty {
			seen = a.remember(ctx, seen, found)
		}
		a.awaitNextCheck(ctx, found.Empty)
	}
}

// remember updates locationFile, whose content is seen, for the archive that was found.
func (a *Archiver) remember(ctx context.Context, seen location, found archive.Origin) location {
	now, store := seen, a.cfg.Archive.Store
	moved := seen.Location != store.String()
	// Began is zero if the first run has expired or is unreadable, which proves no replacement.
	replaced := !found.Began.IsZero() && !found.Began.Equal(seen.Began)
	if moved || replaced {
		now.Location, now.Began = store.String(), found.Began
		now.Mount, now.Lost = "", time.Time{}
		if !moved && seen.isUnmounted() {
			// The previous archive may return with its volume, and must then be recognized.
			now.Lost = seen.Began
		}
	}
	now.Mount = currentMount(ctx, store, now.Mount)
	if now.Mount != seen.Mount {
		now.Began = found.Began // even if it is zero, because this may be another archive
	}
	now.BeganUnknown = now.Began.IsZero() && found.Unreadable
	if seen.isNewlyAccepted(found) {
		now.Accepted = append(now.Accepted, found.Accepted)
	}
	if now.unsaved || !reflect.DeepEqual(now, seen) {
		now.unsaved = !a.saveLocation(now)
	}
	return now
}

// Identity describes the archive that this member finds in its location, or returns "" if that is
// not known. Unlike the path, it is equal on the members that share an archive.
func (a *Archiver) Identity() string {
	switch found := a.origin.Load(); {
	case found == nil || found.Empty:
		return ""
	case found.Unreadable:
		return health.LockedArchive
	case found.Began.IsZero():
		return "an archive whose first backups have expired"
	default:
		return "the archive begun at " + found.Began.UTC().Format(time.RFC3339Nano)
	}
}

// loadLocation reads locationFile. It must precede the first use of the archive.
func (a *Archiver) loadLocation() location {
	seen := readLocation(a.cfg.Scratch.FS, a.cfg.Home, a.cfg.Disk)
	a.disks.setJoined(seen.Joined)
	return seen
}

// saveLocation writes locationFile.
func (a *Archiver) saveLocation(l location) (saved bool) {
	l.Disk = a.cfg.Disk
	data, _ := json.Marshal(l) // strings and times
	fs := a.cfg.Scratch.FS
	err := disk.Replace(fs, fs.PathJoin(a.cfg.Home, locationFile), bytes.NewReader(data))
	if err != nil {
		a.log.Warn("failed to record the archive in the data directory; retrying", "error", err)
	}
	return err == nil
}

// awaitNextCheck returns early if this member starts an archive that was empty.
func (a *Archiver) awaitNextCheck(ctx context.Context, empty bool) {
	ctx, cancel := context.WithTimeout(ctx, locationInterval)
	defer cancel()
	if !empty || a.Recorder.Status().Base.Index != 0 || a.Wait(ctx, 1) != nil {
		<-ctx.Done()
	}
}

func (a *Archiver) setMisplaced(problem string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if problem != "" && problem != a.misplaced {
		a.log.Error("the archive is not in its location", "error", problem)
	}
	a.misplaced = problem
}
