package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/witness"
)

// An empty data directory does not show that a cluster is new: its volume may be unmounted. This
// file looks for traces of an earlier cluster elsewhere (invariant R45).

// evidenceInterval is the delay between two searches, and the longest wait for one.
const evidenceInterval = time.Second

// evidenceSearch runs findEvidence in the background, because a file system may hang.
type evidenceSearch struct {
	cluster uint64
	running chan error // nil between searches
	found   error
	ended   time.Time
}

// observeEvidence returns lifecycle.Founding.Evidence. cluster is the ID that a bootstrap would
// produce, or 0 if that is not known yet.
func (s *starter) observeEvidence(ctx context.Context, cluster uint64) string {
	e := &s.evidence
	if e.ended.IsZero() && e.running == nil || cluster != 0 && cluster != e.cluster {
		*e = evidenceSearch{
			cluster: cluster, found: errors.New("the witness or the archive has not responded"),
		}
	}
	if e.found != nil && e.running == nil && time.Since(e.ended) >= evidenceInterval {
		result, search, id := make(chan error, 1), joiner{new(*s.Config)}, e.cluster
		e.running = result
		go func() { result <- search.findEvidence(ctx, id) }()
	}
	if e.running != nil {
		select {
		case e.found = <-e.running:
			e.running, e.ended = nil, time.Now()
		case <-time.After(evidenceInterval):
		case <-ctx.Done():
		}
	}
	if e.found != nil {
		return e.found.Error()
	}
	return ""
}

// findEvidence returns an error that describes a trace of an earlier cluster, or a location that
// could not be searched.
func (e joiner) findEvidence(ctx context.Context, cluster uint64) error {
	s := &e.Server
	type source struct {
		description string
		found       func() (bool, error)
	}
	sources := []source{{"kept files in " + s.DataDir, func() (bool, error) {
		kept, err := datadir.ListKept(s.FS, s.DataDir, s.LogDir)
		return len(kept) > 0, err
	}}}
	if e.Marker != "" {
		sources = append(sources, source{"the marker " + e.Marker, func() (bool, error) {
			return disk.Exists(s.FS, e.Marker)
		}})
	}
	if s.Witness != "" && cluster != 0 {
		sources = append(sources, source{"a witness record in " + s.Witness, func() (bool, error) {
			found, err := witness.Provider{}.HasRecord(ctx, cluster, s.Witness)
			if errors.Is(err, errors.ErrUnsupported) { // waiting would never end
				s.Logger.Warn("cannot search the witness's store for an earlier cluster; use "+
					"--autopilot-marker to detect an unmounted volume", "error", err)
				return false, nil
			}
			return found, err
		}})
	}
	if a := s.Archive; a != nil {
		sources = append(sources, source{"a backup in " + a.Store.String(), func() (bool, error) {
			empty, err := archive.IsEmpty(ctx, a.Store)
			return !empty, err
		}})
	}
	for _, each := range sources {
		if found, err := each.found(); err != nil {
			return fmt.Errorf("failed to look for %s: %w", each.description, err)
		} else if found {
			return fmt.Errorf("found %s", each.description)
		}
	}
	return nil
}

// observeUnusedSlot handles an initial member that a peer without a quorum lists as never started.
// That list may be outdated, and taking the slot is a bootstrap, so the same checks apply.
func (e joiner) observeUnusedSlot(ctx context.Context, o *observation) {
	if !o.Repairs || o.Disk.State != lifecycle.Empty || o.Cluster.Slot != lifecycle.Unused ||
		o.Cluster.Quorum || !hasInitialMembers(o.cluster) {
		return
	}
	others := make(bootstrap.Members)
	for _, m := range o.cluster.Members {
		if !m.IsAt(e.ownURLs()) {
			others[cmp.Or(m.Name, idText(m.ID))] = m.PeerURLs
		}
	}
	o.Founding.Allowed = true
	e.observeFounders(ctx, &o.Founding, others)
}

// observeFounders sets lifecycle.Founding.Silent, Lossy and Earlier. Each of the other initial
// members may hold the only copy of the data, and a majority of wiped members would outvote it.
func (e joiner) observeFounders(ctx context.Context, f *lifecycle.Founding, all bootstrap.Members) {
	names := slices.Sorted(maps.Keys(all))
	silent, earlier := make([]string, len(names)), make([]string, len(names))
	lossy := make([]string, len(names))
	var probes sync.WaitGroup
	for i, name := range names {
		if name == e.Server.Name {
			continue
		}
		probes.Go(func() {
			if used, responded := e.queryFounder(ctx, all[name]); !responded {
				silent[i] = name + " at " + strings.Join(all[name], ",")
				link := e.peerClient().Prober().Probe(ctx, all[name]...)
				if link.Outcome == netutil.LargePacketsLost {
					lossy[i] = silent[i]
				}
			} else if used {
				earlier[i] = name
			}
		})
	}
	probes.Wait()
	list := func(names []string) string {
		return strings.Join(slices.DeleteFunc(names, func(n string) bool { return n == "" }), ", ")
	}
	f.Silent, f.Lossy, f.Earlier = list(silent), list(lossy), list(earlier)
}

// queryFounder reports whether an initial member has a sign that the cluster has run before.
func (e joiner) queryFounder(ctx context.Context, urls []string) (used, responded bool) {
	peers := e.peerClient()
	for _, url := range urls {
		var r bootstrap.RepairRequest
		if peers.Post(ctx, url, bootstrap.PollPath, bootstrap.Poll{}, &r) == nil && r.Empty {
			return r.Earlier, true
		}
		found, err := peers.Probe(ctx, bootstrap.Address{URL: url})
		if err != nil || found.Cluster == nil {
			continue
		}
		if found.Cluster.IsUsed() {
			return true, true
		}
		// After a crash, the member list lacks the entries whose commit was not recorded yet.
		p, err := peers.Position(ctx, bootstrap.Address{URL: url})
		if err == nil || errors.Is(err, errors.ErrUnsupported) {
			return p.History != nil && p.History.HasEntries(), true
		}
	}
	return false, false
}

// checkMarker returns an error if writeMarker would fail.
func (c *Config) checkMarker() error {
	if c.Marker == "" {
		return nil
	}
	fs := c.Server.FS
	exists, err := disk.Exists(fs, c.Marker)
	if err == nil && !exists {
		err = datadir.CheckCreate(fs, fs.PathDir(c.Marker))
	}
	if err != nil {
		return fmt.Errorf("--autopilot-marker: %w: choose a writable path", err)
	}
	return nil
}

// writeMarker creates Config.Marker for a member that has data. A member without the marker would
// be unprotected, so a failure prevents the start.
func (c *Config) writeMarker(cluster uint64) error {
	s := &c.Server
	if c.Marker == "" {
		return nil
	}
	exists, err := disk.Exists(s.FS, c.Marker)
	if err == nil && !exists {
		if err = disk.MakeDir(s.FS, s.FS.PathDir(c.Marker)); err == nil {
			err = disk.Replace(s.FS, c.Marker, strings.NewReader(fmt.Sprintf(
				"Member %s of cluster %x has had data in %s.\n", s.Name, cluster, s.DataDir)))
		}
	}
	if err != nil {
		return usage.Errorf("failed to write --autopilot-marker: %w: choose a writable path", err)
	}
	return nil
}
