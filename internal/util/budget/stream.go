package budget

import "context"

// Stream is the memory of a response that is sent while it is produced, and so lasts as long as
// its client takes to read it. A nil Stream has no limit. It is not safe for concurrent use.
//
// A Stream is independent of its Reservation: Release does not end it.
type Stream struct {
	of    *Reservation
	bytes int64 // multiplied by the reservation's factor
	// count is 1, or 0 for a further stage of a stream that is counted already.
	count int64
}

// BeginStream waits until there is memory for a stream whose buffers take n bytes, or returns the
// cause of ctx. Unless it fails, Stream.End must follow.
func (r *Reservation) BeginStream(ctx context.Context, n int64) (*Stream, error) {
	if r == nil {
		return nil, nil
	}
	// A stream is the way to send what is too large otherwise, so any stream fits an idle budget.
	s := &Stream{of: r, bytes: min(n*r.factor, r.budget.Limit()), count: 1}
	err := r.budget.acquire(ctx, func() bool { return r.budget.tryBeginStream(r.host, s.bytes) })
	if err != nil {
		return nil, err
	}
	s.GrowTo(n)
	return s, nil
}

// AdoptStream returns an empty stream without waiting, for a further stage of a stream that has
// been admitted, such as its conversion to JSON. Stream.End must follow.
func (r *Reservation) AdoptStream() *Stream {
	if r == nil {
		return nil
	}
	return &Stream{of: r}
}

func (b *Budget) tryBeginStream(host string, n int64) bool {
	b.hosts.mu.Lock()
	defer b.hosts.mu.Unlock()
	own := b.hosts.byName[host]
	// The first stream of a host needs only free memory. Further ones leave some to the responses
	// that are built at once, even to those of the same host, which may be a proxy.
	// A light host is exempt, because the share may be full of another host's slow streams.
	isLight := own.streamBytes+n <= b.Limit()/lightShare
	if own.streams > 0 && n > SmallBytes && !isLight {
		share := b.Limit() / 2
		if own.streams == 1 {
			// A client that compares two ranges does not finish the first one without the second.
			share = b.Limit() / 4 * 3
		}
		if b.hosts.streamBytes+n > share {
			return false
		}
	}
	if !b.tryAcquire(n, b.limitForHostLocked(n, own.builtBytes+own.streamBytes)) {
		return false
	}
	b.hosts.addLocked(host, holding{streamBytes: n, streams: 1})
	return true
}

// GrowTo raises the stream's memory to n bytes, regardless of the limit. Streams that waited for
// more memory could block each other. Further streams wait instead.
func (s *Stream) GrowTo(n int64) {
	if s == nil || n*s.of.factor <= s.bytes {
		return
	}
	more := n*s.of.factor - s.bytes
	s.bytes += more
	s.of.addStreaming(holding{streamBytes: more})
}

// End returns the stream's memory to the budget. It must be called once.
func (s *Stream) End() {
	if s != nil {
		s.of.addStreaming(holding{streamBytes: -s.bytes, streams: -s.count})
	}
}

func (r *Reservation) addStreaming(change holding) {
	r.budget.hosts.add(r.host, change) // first, because Add wakes the waiting requests
	r.budget.Add(change.streamBytes)
}
