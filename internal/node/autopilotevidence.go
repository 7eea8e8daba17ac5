package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/api/etcdhttp"
	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/durable"
	"github.com/kvorum/kvorum/internal/util/retry"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/witness"
)

// Empty data directories do not show that a cluster is new: all of its volumes may be unmounted.
// This file looks for traces of an earlier cluster outside of them (invariant R45).

const (
	// evidenceInterval is the delay between two searches for evidence.
	evidenceInterval = time.Second
	// slowEvidence is the duration after which a search that has not returned is logged.
	slowEvidence = 10 * time.Second
)

var errSlowEvidence = errors.New("the witness or the archive does not respond")

// waitsForVolume is the probe response of a member that is held back by evidence.
const waitsForVolume = "the data directory is empty, but there may be an earlier cluster; " +
	"autopilot does not bootstrap a new one"

// awaitNoEarlierCluster blocks while a bootstrap might take the place of an earlier cluster. It
// also returns once a cluster is running, which this member can only join. cluster is the ID that a
// bootstrap would produce, or 0 if that is not known yet. A nil waiter does not wait.
func (w *waiter) awaitNoEarlierCluster(ctx context.Context, cluster uint64) error {
	if w == nil {
		return nil
	}
	logged := ""
	report := func(reason string) {
		w.listeners.serveProbes(etcdhttp.Waiting{Reason: waitsForVolume}, w.Server.Logger)
		if reason != logged && ctx.Err() == nil {
			logged = reason
			w.Server.Logger.Warn(waitsForVolume, "data-dir", w.Server.DataDir, "reason", reason,
				"advice", "mount the data volume and restart the member, or restore a backup; to "+
					"bootstrap a new cluster, remove the cause or start once with "+
					"--autopilot=false")
		}
	}
	var result chan error // of the search in progress; a file system may hang
	for {
		if result == nil {
			result = make(chan error, 1)
			go func(to chan<- error) { to <- w.findEvidence(ctx, cluster) }(result)
		}
		err := errSlowEvidence
		select {
		case err = <-result:
			result = nil
		case <-time.After(slowEvidence):
		case <-ctx.Done():
			return ctx.Err()
		}
		if err == nil {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.request.Earlier = false
			return nil
		}
		if found := w.findAnyCluster(ctx); found != nil &&
			w.peerClient().HasQuorum(ctx, bootstrap.Address{URL: found.At}) {
			return nil
		}
		if report(err.Error()); !retry.For(ctx, evidenceInterval) {
			return ctx.Err()
		}
	}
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
			return durable.Exists(s.FS, e.Marker)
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

// writeMarker creates Config.Marker for a member that has data. A member without the marker would
// be unprotected, so a failure prevents the start.
func (c *Config) writeMarker(cluster uint64) error {
	s := &c.Server
	if c.Marker == "" || !s.Autopilot {
		return nil
	}
	exists, err := durable.Exists(s.FS, c.Marker)
	if err == nil && !exists {
		if err = durable.MakeDir(s.FS, s.FS.PathDir(c.Marker)); err == nil {
			err = durable.Replace(s.FS, c.Marker, strings.NewReader(fmt.Sprintf(
				"Member %s of cluster %x has had data in %s.\n", s.Name, cluster, s.DataDir)))
		}
	}
	if err != nil {
		return usage.Errorf("failed to write --autopilot-marker: %w: choose a writable path", err)
	}
	return nil
}
