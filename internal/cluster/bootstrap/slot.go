package bootstrap

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// ErrBootstrapped is returned, wrapped, for a member that has run before and has lost its data.
var ErrBootstrapped = errors.New("already been bootstrapped")

// Slot is a member's entry in the member list of a running cluster.
type Slot struct {
	// ID is the member ID, or 0 if the member has yet to be added.
	ID uint64
}

// FindSlot looks up the member with these peer URLs in the cluster. A slot can be used only if no
// member has ever started in it. A member that has run before and lost its data is rejected with a
// remedy, because it may have acknowledged entries that it no longer has.
func FindSlot(c *Cluster, name string, peerURLs []string) (Slot, error) {
	want := slices.Sorted(slices.Values(peerURLs))
	for _, m := range c.Members { // includes a replacement that has the same URLs as the old member
		// An unused slot may already have a name.
		if m.IsAt(want) && (m.Name == "" || m.Name == name && !m.Started()) {
			return Slot{ID: m.ID}, nil
		}
	}
	for _, m := range c.Members {
		switch {
		case !m.IsAt(want):
		case !m.Started():
			return Slot{}, fmt.Errorf("%w: cluster %x expects the member at %s to be named %s: "+
				"start it with --name %[4]s", ErrConflict, c.ID, strings.Join(want, ","), m.Name)
		default:
			return Slot{}, fmt.Errorf("%w: member %x of cluster %x at %s has %w as %s, but "+
				"its data directory is now empty: %s", ErrConflict, m.ID, c.ID,
				strings.Join(want, ","), ErrBootstrapped, m.Name, HowToReplace(c, m, want))
		}
	}
	for _, m := range c.Members {
		if m.Name == name {
			return Slot{}, fmt.Errorf("%w: cluster %x already has a member named %s (%x at %s): "+
				"choose a different --name or, to replace that member, run `%s` and start this "+
				"member again", ErrConflict, c.ID, name, m.ID, strings.Join(m.PeerURLs, ","),
				replaceCommand(c, m, want))
		}
	}
	return Slot{}, nil
}

// IsAt reports whether the member has exactly these peer URLs, in any order.
func (m Member) IsAt(peerURLs []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(m.PeerURLs)),
		slices.Sorted(slices.Values(peerURLs)))
}

// HowToReplace returns instructions, for use in an error message, on how to replace a member that
// has lost its data directory.
func HowToReplace(c *Cluster, lost Member, peerURLs []string) string {
	if lost.IsLearner { // a replacement would become a voter
		return fmt.Sprintf("restore the directory, or run `kvorum member remove %x` against "+
			"another member, and add this learner again", lost.ID)
	}
	return "restore the directory, or run `" + replaceCommand(c, lost, peerURLs) + "` and start " +
		"this member again while the command waits (with etcdctl, or before the cutover from " +
		"etcd: member remove, then member add)"
}

// replaceCommand returns the command line that replaces the member old. It lists the other voters
// as endpoints, because the default endpoint is the local member, which is down.
func replaceCommand(c *Cluster, old Member, peerURLs []string) string {
	var endpoints []string
	for _, m := range c.Members {
		if m.ID != old.ID && !m.IsLearner {
			endpoints = append(endpoints, m.ClientURLs...)
		}
	}
	urls := strings.Join(peerURLs, ",")
	if len(endpoints) == 0 {
		return fmt.Sprintf("kvorum member replace %x %s", old.ID, urls)
	}
	return fmt.Sprintf("kvorum member replace %x %s --endpoints %s", old.ID, urls,
		strings.Join(endpoints, ","))
}
