package backup

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// joinInterval is how often a member that is joining reads the member list.
const joinInterval = 5 * time.Millisecond

// disks identifies a cluster to its archive. A re-created cluster can have the same cluster ID and
// member names as its predecessor, but not the same disk IDs. It is safe for concurrent use.
type disks struct {
	own     string
	members func() []store.Member
	history func() *history.History
	// joined is the disk of the single member that this one has joined. That member can be removed
	// before it has recorded this one's disk in the archive.
	joined atomic.Pointer[string]
}

// signs returns the members' disk IDs, this member's first. It adds the ID of the installation,
// which outlasts all disks, but is missing from the archives of releases up to 0.4.0.
func (d *disks) signs() []string {
	out := []string{d.own}
	for _, m := range d.members() {
		if m.Disk != "" && m.Disk != d.own {
			out = append(out, m.Disk)
		}
	}
	if joined := d.joined.Load(); joined != nil && len(out) == 1 {
		out = append(out, *joined)
	}
	if h := d.history(); h != nil && h.Installation() != 0 {
		out = append(out, fmt.Sprintf("%s%x", restore.InstallationSign, h.Installation()))
	}
	return out
}

func (d *disks) setJoined(disk string) {
	if disk != "" {
		d.joined.Store(&disk)
	}
}

// awaitJoined returns the value for joined. It returns "" once this member has published its disk
// without finding one, or if ctx is done.
func (d *disks) awaitJoined(ctx context.Context) string {
	isOwn := func(m store.Member) bool { return m.Disk == d.own }
	for all := d.members(); !slices.ContainsFunc(all, isOwn) && wait.For(ctx, joinInterval); {
		all = d.members()
		for _, m := range all {
			if len(all) <= 2 && m.Disk != "" && !isOwn(m) {
				return m.Disk
			}
		}
	}
	return ""
}
