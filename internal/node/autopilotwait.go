package node

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/api/etcdhttp"
	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/server/autopilot"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/origin"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// lookUpInterval is the interval at which a waiting member queries the members in its flags, if
	// none of them has responded to its request.
	lookUpInterval = 3 * time.Second
	// refusalLogInterval is the interval at which an unchanged refusal is logged again.
	refusalLogInterval = time.Minute
	// maxRefusals limits the distinct refusals that are logged per refusalLogInterval.
	maxRefusals = 16
)

// waitsForRepair is the probe response of a member that is waiting to be replaced.
var waitsForRepair = etcdhttp.Waiting{
	Reason: "the member has lost its data and is waiting for autopilot to replace it",
}

// waiter serves a member's request to be replaced on its peer address.
type waiter struct {
	joiner
	listeners *listeners
	// polled is canceled once a cluster has reported that a member has run at this address.
	polled     context.Context
	markPolled context.CancelFunc
	// decisions receives the polls that respond to the request.
	decisions chan autopilot.Poll
	holdings  autopilot.Holdings

	mu      sync.Mutex
	request autopilot.Request // zero after close
	// polledAt is the time of the last poll that reported a started member at this address.
	polledAt time.Time
}

// newWaiter completes the request and starts serving it.
func (e joiner) newWaiter(l *listeners, r autopilot.Request, h autopilot.Holdings) *waiter {
	r.Instance, r.Name, r.Reason = rand.Text(), e.Server.Name, command.Shorten(r.Reason)
	// The location is fixed here. If the disk is mounted later, its files must be verified first.
	r.Location = autopilot.Locate(e.Server.DataDir, e.Server.LogDir)
	w := &waiter{
		joiner: e, listeners: l, request: r, holdings: h, decisions: make(chan autopilot.Poll, 1),
	}
	w.polled, w.markPolled = context.WithCancel(context.Background())
	l.peerStartupMux(e.Server.Logger).Handle("POST "+autopilot.Path, pollHandler(w.handle))
	return w
}

// close withdraws the request. It must be called before the member starts, or the new member would
// be replaced too.
func (w *waiter) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.request = autopilot.Request{}
}

// pollHandler serves autopilot.Path.
func pollHandler(handle func(autopilot.Poll) autopilot.Request) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var poll autopilot.Poll
		body := http.MaxBytesReader(w, r.Body, bootstrap.MaxResponseBytes)
		if err := json.NewDecoder(body).Decode(&poll); err != nil {
			http.Error(w, "invalid autopilot poll: "+err.Error(), http.StatusBadRequest)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(handle(poll))
	})
}

// withAutopilot adds autopilot.Path to the peer handler of a running member.
func withAutopilot(pilot *autopilot.Pilot, next http.Handler) http.Handler {
	polls := origin.Guard(pollHandler(pilot.HandlePoll))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost && r.URL.Path == autopilot.Path {
			polls.ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (w *waiter) handle(poll autopilot.Poll) autopilot.Request {
	w.mu.Lock()
	r := w.request
	if poll.Started {
		w.polledAt = time.Now()
	}
	w.mu.Unlock()
	if r.Instance == "" {
		return r
	}
	if poll.Started {
		w.markPolled()
	}
	fromCluster := poll.Cluster != 0 || poll.Grant != nil
	if err := w.holdings.Check(poll.History); err != nil && fromCluster {
		// The request is withheld, so that not even an older release can grant it.
		w.decide(autopilot.Poll{Refusal: err.Error()})
		return autopilot.Request{Unproven: err.Error(), History: w.holdings.History}
	}
	if poll.Instance == r.Instance {
		w.decide(poll)
	}
	s := &w.Server
	r.FreeBytes = -1
	if disk, err := s.FS.GetDiskUsage(s.DataDir); err == nil {
		r.FreeBytes = int64(disk.AvailBytes)
	}
	kept, _ := datadir.ListKept(s.FS, s.DataDir, s.LogDir) // Keep reports an unreadable directory
	r.Kept = len(kept)
	return r
}

func (w *waiter) decide(poll autopilot.Poll) {
	select {
	case w.decisions <- poll:
	default: // the next poll repeats the decision
	}
}

// polledWithin reports whether a cluster has a started member at this address, waiting for a poll
// for at most the given time.
func (w *waiter) polledWithin(ctx context.Context, window time.Duration) bool {
	select {
	case <-w.polled.Done():
	case <-time.After(window):
	case <-ctx.Done():
	}
	return w.polled.Err() != nil
}

func (w *waiter) isBeingPolled() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Since(w.polledAt) < lookUpInterval
}

// await blocks until the cluster has added a replacement, and then prepares this member to join as
// that replacement. Until then, it changes no files.
func (w *waiter) await(ctx context.Context) error {
	log := w.Server.Logger.With("data-dir", w.Server.DataDir)
	log.Warn("autopilot: this member has no usable data; waiting to be replaced under a new ID",
		"reason", w.request.Reason)
	w.listeners.serveProbes(waitsForRepair, w.Server.Logger)
	logged, since := map[string]bool{}, time.Now()
	for {
		var poll autopilot.Poll
		select {
		case <-ctx.Done():
			return ctx.Err()
		case poll = <-w.decisions:
		case <-time.After(lookUpInterval):
			if w.isBeingPolled() {
				continue
			}
			var err error
			if poll, err = w.lookUp(ctx); err != nil {
				return err
			}
		}
		if poll.Grant != nil {
			return w.accept(poll)
		}
		if time.Since(since) > refusalLogInterval {
			logged, since = map[string]bool{}, time.Now()
		}
		if why := command.Shorten(poll.Refusal); !logged[why] && len(logged) < maxRefusals {
			logged[why] = true
			log.Warn("autopilot is not replacing this member yet", "reason", why)
		}
	}
}

// lookUp queries the members in the flags, because none has responded to the request. It returns an
// error if waiting is pointless, and a grant if an operator has added a replacement.
func (w *waiter) lookUp(ctx context.Context) (autopilot.Poll, error) {
	own, client := w.ownURLs(), w.peerClient()
	for _, u := range own {
		if found, err := client.Probe(ctx, bootstrap.Address{URL: u}); err == nil &&
			found.Cluster != nil {
			return autopilot.Poll{}, usage.Errorf("%w: another process is running at its peer URL "+
				"%s: correct --name and the peer URLs", ErrNotRepaired, u)
		}
	}
	cluster := w.findAnyCluster(ctx)
	if cluster == nil || !client.HasQuorum(ctx, bootstrap.Address{URL: cluster.At}) {
		return autopilot.Poll{Refusal: "no member with a quorum has responded. Autopilot never " +
			"forces a new cluster: check that every member's volume is mounted, restart those " +
			"that started without it, and start the others. Only if a majority has permanently " +
			"lost its data, run \"kvorum recover\""}, nil
	}
	slot, err := bootstrap.FindSlot(cluster, w.Server.Name, own)
	switch {
	case err == nil && slot.ID == 0 && w.polled.Err() == nil:
		return autopilot.Poll{}, usage.Errorf("%w: cluster %x has no member at %s: if it was "+
			"removed, start it with --join and an empty --data-dir (%s)", ErrNotRepaired,
			cluster.ID, strings.Join(own, ","), w.request.Reason)
	case err == nil && slot.ID == 0:
		return autopilot.Poll{Refusal: "this member is no longer in the cluster, because it was " +
			"removed or the cluster was recovered: restart it with --join and an empty " +
			"--data-dir, or run \"kvorum member add\""}, nil
	case err == nil && w.request.Empty && !hasInitialMembers(cluster):
		return autopilot.Poll{Cluster: cluster.ID, Grant: &autopilot.Grant{
			ID: group.MemberID(slot.ID), Members: cluster.Members,
		}}, nil
	}
	return autopilot.Poll{Refusal: "the cluster is running, but has not responded: its members " +
		"must run with --autopilot, be at feature level 1, and reach this member's peer URL. To " +
		"replace this member manually, run \"kvorum member replace\""}, nil
}

// findAnyCluster returns the cluster at the addresses in the flags, or nil if none responds.
func (e joiner) findAnyCluster(ctx context.Context) *bootstrap.Cluster {
	var cluster *bootstrap.Cluster
	switch {
	case len(e.Entry.Join.At) > 0:
		cluster, _ = e.findCluster(ctx, e.Entry.Join.At)
	case e.Entry.Source != nil:
		at, _ := e.Entry.Source.Lookup(ctx)
		cluster, _ = e.peerClient().FindCluster(ctx, at)
	default:
		cluster, _ = e.queryPeers(ctx)
	}
	return cluster
}

// otherInitialMembers returns the sorted names in --initial-cluster, except for this member's.
func (e joiner) otherInitialMembers() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(e.Server.InitialCluster)),
		func(name string) bool { return name == e.Server.Name })
}

// accept moves the old files aside and configures the member to join as granted.
func (w *waiter) accept(poll autopilot.Poll) error {
	s := &w.Server
	name := autopilot.KeptName(poll.Grant.ID, poll.Lineage)
	if strings.ContainsAny(name, `/\.`) || poll.Grant.ID == 0 {
		return fmt.Errorf("%w: the cluster sent the invalid member ID and lineage %q",
			ErrNotRepaired, name)
	}
	kept, err := datadir.Keep(s.FS, s.DataDir, s.LogDir, name)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNotRepaired, openError(s.DataDir, err))
	}
	s.Logger.Info("autopilot: joining the cluster under a new ID", "member-id",
		poll.Grant.ID.String(), "reason", w.request.Reason, "old-files", kept)
	w.setJoin(&bootstrap.Cluster{ID: poll.Cluster, Members: poll.Grant.Members},
		uint64(poll.Grant.ID), false)
	// The flags of a member that had data may lack its peer URLs.
	for _, m := range poll.Grant.Members {
		if m.ID == uint64(poll.Grant.ID) {
			s.InitialCluster = map[string][]string{s.Name: m.PeerURLs}
		}
	}
	return nil
}
