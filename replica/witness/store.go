package witness

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/replica/archive/place"
	"github.com/kvorum/kvorum/replica/group"
)

// ErrUnknown is returned, wrapped, by a Swap that may have taken effect or may still take effect.
var ErrUnknown = errors.New("the outcome of the write is unknown")

const (
	// timeout limits every read and write, regardless of the context's deadline.
	timeout = 5 * time.Second
	// maxReadBytes exceeds the size of a record, so that an oversized one fails to decode.
	maxReadBytes = group.MaxWitnessRecordBytes + 1
)

// backend stores named byte strings. Its methods are safe for concurrent use, and return when the
// context is done.
type backend interface {
	// get returns at most maxReadBytes and an opaque version, or group.ErrWitnessMissing.
	get(ctx context.Context, name string) (data []byte, version string, err error)
	// swap durably replaces the given version, or creates the name if version is empty, and returns
	// the new version. Unless isRejected is true for the error, the outcome is unknown.
	swap(ctx context.Context, name, version string, data []byte) (string, error)
	remove(ctx context.Context, name string) error
}

// isRejected reports whether an error of backend.swap means that nothing was written.
func isRejected(err error) bool {
	return errors.Is(err, group.ErrWitnessConflict) || errors.Is(err, group.ErrWitnessMissing)
}

// Provider creates and opens records at locations of the form DIRECTORY or s3://BUCKET/PREFIX. The
// parameters of the URL and the sources of credentials are those of package archive/place.
type Provider struct{}

// Resolve validates a location without accessing it, and returns a form that is safe to replicate
// and to log: a path is made absolute, and a URL that contains credentials is rejected.
func (Provider) Resolve(location string) (string, error) {
	location, _, err := place.Resolve(location)
	return location, err
}

// Open returns the store of a witness's record. It does not access the location, so a member can
// start while its witness is unavailable. The store's String method returns the location in use.
//
// alternative, unless empty, is another path or URL under which this machine may reach the same
// record. The store keeps to the first location at which it finds the record. The alternative must
// never lead to a copy of the record, which could vote a second time.
func (Provider) Open(
	cluster uint64, id group.MemberID, location, alternative string,
) group.WitnessStore {
	routes := []*route{{location: location}}
	if alternative != "" && alternative != location {
		routes = append(routes, &route{location: alternative})
	}
	return &store{name: recordName(cluster, id), routes: routes}
}

// recordName includes both IDs, so that a cluster never reads or writes another cluster's record.
func recordName(cluster uint64, id group.MemberID) string {
	return fmt.Sprintf("kvorum-witness-%x-%s", cluster, id)
}

// store implements group.WitnessStore.
type store struct {
	name   string
	routes []*route
	found  atomic.Pointer[route] // nil until the record has been found
}

// route is one way to reach the record.
type route struct {
	location string
	mu       sync.Mutex
	backend  backend // nil until it has been opened
}

func (r *route) open() (backend, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.backend == nil {
		b, err := openBackend(r.location)
		if err != nil {
			return nil, err
		}
		r.backend = b
	}
	return r.backend, nil
}

func openBackend(location string) (backend, error) {
	location, isBucket, err := place.Resolve(location)
	if err != nil {
		return nil, err
	}
	if !isBucket {
		return newDirectory(location), nil
	}
	objects, err := place.OpenObjects(location)
	return bucket{objects}, err
}

// candidates returns the routes that are still in question.
func (s *store) candidates() []*route {
	if r := s.found.Load(); r != nil {
		return []*route{r}
	}
	return s.routes
}

func (s *store) String() string { return s.candidates()[0].location }

// Load implements group.WitnessStore. It tries the routes concurrently, because a location that is
// no longer in use may hang.
func (s *store) Load(ctx context.Context) (data []byte, version string, err error) {
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	type result struct {
		versioned
		route *route
	}
	routes := s.candidates()
	results := make(chan result, len(routes))
	for _, r := range routes {
		go func() {
			out := result{route: r}
			var b backend
			if b, out.err = r.open(); out.err == nil {
				out.data, out.version, out.err = b.get(ctx, s.name)
			}
			results <- out
		}()
	}
	errs := make([]error, len(routes))
	for range routes {
		r := <-results
		if r.err != nil {
			errs[slices.Index(routes, r.route)] = fmt.Errorf("%s: %w", r.route.location, r.err)
			continue
		}
		if s.found.CompareAndSwap(nil, r.route); s.found.Load() != r.route {
			return s.Load(ctx) // a concurrent call has selected another route
		}
		return r.data, r.version, nil
	}
	if len(errs) == 1 {
		return nil, "", errs[0]
	}
	// The record is missing only if it is missing everywhere: wrap the less definite error.
	if errors.Is(errs[0], group.ErrWitnessMissing) {
		slices.Reverse(errs)
	}
	return nil, "", fmt.Errorf("%w; %v", errs[0], errs[1])
}

// Swap implements group.WitnessStore.
func (s *store) Swap(ctx context.Context, version string, data []byte) error {
	if len(data) > group.MaxWitnessRecordBytes {
		return fmt.Errorf("the witness record has %d bytes, the maximum is %d", len(data),
			group.MaxWitnessRecordBytes)
	}
	r := s.candidates()[0]
	b, err := r.open()
	if err != nil {
		return fmt.Errorf("%s: %w", r.location, err)
	}
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	switch _, err = b.swap(ctx, s.name, version, data); {
	case err == nil:
		return nil
	case isRejected(err):
		return fmt.Errorf("%s: %w", r.location, err)
	}
	return fmt.Errorf("%s: %w: %w", r.location, ErrUnknown, err)
}

var errTimeout = fmt.Errorf("no response within %v: %w", timeout, context.DeadlineExceeded)

func withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, timeout, errTimeout)
}
