package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/hammer/checker"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// watchIdleTimeout is how long a watcher may receive nothing while it waits for the final
	// writes. catchUpTimeout limits the whole wait if it keeps receiving events.
	watchIdleTimeout = time.Minute
	catchUpTimeout   = 90 * time.Second
	// progressEvery is how often a watcher requests a progress notification.
	progressEvery = time.Second
	// finalWriteTimeout is how long the final writes are retried, with retryDelay between attempts.
	finalWriteTimeout = 10 * time.Second
	retryDelay        = 200 * time.Millisecond
	// readBackTimeout limits the final read of all keys from all members. readBackTries is the
	// number of attempts per member, which may be busy with an election. pageKeys and pageBytes
	// limit the size of each response.
	readBackTimeout     = 10 * time.Second
	readBackTries       = 10
	pageKeys, pageBytes = 1000, 8 << 20
)

// observers holds the watchers and lease probes that run alongside the load.
type observers struct {
	members  []*client.Client // each pinned to one endpoint
	watchers []*watcher
	// short holds the workload's watches that missed their first event. It is guarded by Store.mu.
	short  []checker.Watch
	leases []checker.Lease // guarded by Store.mu
	// overdue holds the leases whose keys still existed well after their TTL. It is guarded by
	// Store.mu.
	overdue []checker.Lease
	// lateMax is checker.LateMax, except in tests.
	lateMax time.Duration
	stop    context.CancelFunc
	running sync.WaitGroup
}

// watcher watches a subrange of the keys.
type watcher struct {
	checker.Watch
	mu  sync.Mutex // guards the fields below
	top int64      // the revision of the last event
	// more is closed on the next event. It is nil if no goroutine is waiting.
	more chan struct{}
}

// Observe starts one watcher per connection in conns, but no more than there are keys, and starts
// the lease expiry probes. It must be called after Fill. Finish stops the observers and reads all
// keys back through members, which holds one pinned connection per endpoint.
func (s *Store) Observe(ctx context.Context, conns, members []*client.Client) {
	ctx, s.stop = context.WithCancel(ctx)
	s.members = members
	parts := min(len(conns), s.Keys)
	for i, conn := range conns[:parts] {
		w := &watcher{Watch: checker.Watch{
			From: uint32(i * s.Keys / parts), To: uint32((i + 1) * s.Keys / parts),
			After: s.revision,
		}}
		s.watchers = append(s.watchers, w)
		s.running.Go(func() { s.runWatcher(ctx, conn, w) })
	}
	for range leaseProbes {
		s.running.Go(func() { s.runProbe(ctx, conns[0]) })
	}
}

func (s *Store) runWatcher(ctx context.Context, conn *client.Client, w *watcher) {
	response := int32(0)
	err := conn.Watch(ctx, client.Watch{
		Request: &pb.WatchCreateRequest{
			Key: s.appendKey(nil, w.From), RangeEnd: s.appendKey(nil, w.To),
			StartRevision: w.After + 1,
		},
		Tell: func(resp *pb.WatchResponse) error {
			response++
			w.Events = append(w.Events, s.eventsOf(resp, response)...)
			w.advance(resp.Events[len(resp.Events)-1].Kv.ModRevision)
			return nil
		},
		AskProgress: progressEvery,
		Progress: func(resp *pb.WatchResponse) error {
			w.Notices = append(w.Notices, checker.Notice{
				Revision: resp.Header.GetRevision(), Events: len(w.Events), At: s.now(),
			})
			return nil
		},
	})
	if ctx.Err() == nil {
		w.Broken = err
		w.advance(1<<63 - 1) // no more events will arrive
	}
}

// eventsOf converts a watch response to history events. response is its sequence number.
func (s *Store) eventsOf(resp *pb.WatchResponse, response int32) []checker.Event {
	now := s.now()
	events := make([]checker.Event, 0, len(resp.Events))
	for _, e := range resp.Events {
		if n, ok := s.keyNumber(e.Kv.Key); ok {
			v := checker.Version{Key: n, Revision: e.Kv.ModRevision}
			if e.Type == mvccpb.Event_PUT {
				v.Value = s.valueOf(e.Kv.Value)
			}
			events = append(events, checker.Event{Version: v, At: now, Response: response})
		}
	}
	return events
}

func (w *watcher) advance(revision int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.top = revision
	if w.more != nil {
		close(w.more)
		w.more = nil
	}
}

// next returns the revision of the watcher's last event, and a channel that is closed on the next
// event.
func (w *watcher) next() (top int64, more <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.more == nil {
		w.more = make(chan struct{})
	}
	return w.top, w.more
}

// await waits until the watcher reaches revision, or has received nothing for watchIdleTimeout, in
// which case the checker reports the missing events. It fails if ctx is canceled while the watcher
// is still receiving.
func (w *watcher) await(ctx context.Context, revision int64) error {
	timer := time.NewTimer(watchIdleTimeout)
	defer timer.Stop()
	for {
		top, more := w.next()
		if top >= revision {
			return nil
		}
		select {
		case <-more:
			timer.Reset(watchIdleTimeout)
		case <-timer.C:
			return nil
		case <-ctx.Done():
			return errors.New("timed out while the watcher was still catching up")
		}
	}
}

// ErrUnresponsive is wrapped by the error from Finish if the cluster served neither writes nor
// reads.
var ErrUnresponsive = errors.New("the cluster was unresponsive after the load")

// errReadBackSkipped means that the final read was skipped because the context has a deadline.
var errReadBackSkipped = errors.New("there was no time to read all keys back from all members")

// Finish completes the history and stops all observers. It reads all keys back from each member,
// unless ctx has a deadline. It then writes a final key in each watcher's range and waits for the
// watchers to receive it.
//
// Finish fails if the final writes fail, because the watch histories may then be incomplete, or if
// a member does not return all keys. It takes at most catchUpTimeout plus readBackTimeout plus a
// few request timeouts, and longer only if leases fail to expire.
func (s *Store) Finish(ctx context.Context) error {
	if s.stop == nil {
		return nil
	}
	last, err := s.writeLast(ctx)
	var unread error
	switch _, hurry := ctx.Deadline(); {
	// there is nothing to read back
	case errors.Is(err, ErrUnresponsive), err == nil && last == nil:
	case hurry:
		unread = errReadBackSkipped
	default:
		unread = s.readAll(ctx)
		if err == nil {
			// Write again: a write with an unknown outcome may have been applied since, and the
			// watchers must receive everything that was read.
			last, err = s.writeLast(ctx)
		}
	}
	late := make([]error, len(s.watchers))
	if err == nil && last != nil {
		ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
		defer cancel()
		var all sync.WaitGroup
		for i, w := range s.watchers {
			all.Go(func() { late[i] = w.await(ctx, last[i]) })
		}
		all.Wait()
	}
	s.stop()
	s.running.Wait()
	if last != nil {
		s.awaitOverdue(ctx)
	}
	for i, w := range s.watchers {
		switch {
		case w.Broken != nil:
		case errors.Is(err, ErrUnresponsive):
			w.Broken = ErrUnresponsive
		default:
			w.Broken = cmp.Or(err, late[i])
		}
	}
	// Report both errors, unless ErrUnresponsive explains them.
	if err != nil && unread != nil && !errors.Is(err, ErrUnresponsive) {
		return fmt.Errorf("%w; %w", err, unread)
	}
	return cmp.Or(err, unread)
}

// writeLast performs the final writes and returns the last revision that each watcher must receive,
// or nil if that cannot be determined. It retries until the cluster responds, because the cluster
// may still be recovering from the last fault.
func (s *Store) writeLast(ctx context.Context) (last []int64, err error) {
	if len(s.clusters) > 1 {
		return nil, nil
	}
	over := time.Now().Add(finalWriteTimeout)
	for refused := false; ; {
		if last, err = s.writeEach(ctx); err == nil {
			return last, nil
		}
		asked, cancel := context.WithTimeout(ctx, s.timeout())
		silent := s.own.read(asked, 0, 1, false)
		cancel()
		if silent == nil && refused { // reads succeed, but writes keep failing
			return nil, err
		}
		refused = silent == nil
		if ctx.Err() != nil || time.Now().After(over) {
			if silent != nil {
				err = fmt.Errorf("%w: %w", ErrUnresponsive, err)
			}
			return nil, err
		}
		wait.For(ctx, retryDelay)
	}
}

// readAll reads all keys from each member, within readBackTimeout. A key that the load did not read
// again may have been lost, or may differ on one member. It returns an error if some keys could not
// be read.
func (s *Store) readAll(ctx context.Context) (unread error) {
	ctx, cancel := context.WithTimeout(ctx, readBackTimeout)
	defer cancel()
	defer func(own keyValues) { s.own.kv = own }(s.own.kv)
	shown := make([]bool, len(s.members))
	for tries := 1; ; tries++ {
		unread = nil
		for i, conn := range s.members {
			if shown[i] {
				continue
			}
			s.own.kv = conn
			err := s.readPages(ctx)
			if shown[i] = err == nil; !shown[i] {
				unread = cmp.Or(unread, fmt.Errorf("failed to read all keys back from endpoint "+
					"%d of %d after the load: %w", i+1, len(s.members), err))
			}
		}
		if !isTransient(unread) || tries == readBackTries || !wait.For(ctx, retryDelay) {
			return unread
		}
	}
}

func (s *Store) readPages(ctx context.Context) error {
	page := min(pageKeys, max(1, pageBytes/(s.ValueMax+100)))
	for from := 0; from < s.Keys; from += page {
		asked, cancel := context.WithTimeout(ctx, s.timeout())
		err := s.own.read(asked, uint32(from), uint32(min(from+page, s.Keys)), false)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) timeout() time.Duration { return cmp.Or(s.Timeout, hammer.DefaultTimeout) }

// writeEach writes one key in each watcher's range.
func (s *Store) writeEach(ctx context.Context) (last []int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout())
	defer cancel()
	for _, w := range s.watchers {
		revision, err := s.own.doPut(ctx, w.From)
		if err != nil {
			return nil, fmt.Errorf("failed to write the final keys for the watchers: %w", err)
		}
		last = append(last, revision)
	}
	return last, nil
}

// Close releases the clients' sessions, and stops the observers if Finish has not done so.
func (s *Store) Close() {
	if s.stop != nil {
		s.stop()
		s.running.Wait()
	}
	var wg sync.WaitGroup
	for _, c := range s.clients {
		if c.session != nil {
			wg.Go(c.close)
		}
	}
	wg.Wait()
}
