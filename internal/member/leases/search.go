package leases

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kvorum/kvorum/internal/kv/lease"
)

// MaxLockKeys is the most keys that a lease may have to be considered a lock lease. Larger leases
// serve other purposes and are expensive to scan.
const MaxLockKeys = 100

// LockLeases lists the leases that hold or wait for a lock or an election: those with a key
// NAME/ID, where ID is the lease ID in hexadecimal. It reads local state and returns up to limit
// leases, sorted by ID.
func (s *Service) LockLeases(ctx context.Context, limit int) ([]lease.ID, error) {
	scan, err := s.Requests.BeginScan(ctx, nil)
	defer scan.End()
	if err != nil {
		return nil, err
	}
	access, err := s.Auth.Allow(ctx, s.Auth.MayReadLeases)
	if err != nil {
		return nil, err
	}
	var found []lease.ID
	for _, l := range s.Store.Leases() {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if n := s.Store.LeaseKeyCount(l.ID); n == 0 || n > MaxLockKeys {
			continue
		}
		_, keys, _ := s.Store.Lease(l.ID)
		end := fmt.Sprintf("/%x", uint64(l.ID))
		if slices.ContainsFunc(keys, func(key string) bool { return strings.HasSuffix(key, end) }) {
			if found = append(found, l.ID); len(found) == limit {
				break
			}
		}
	}
	return found, access.Validate()
}

// KnownLease is a lease in one member's local state. Only the leader knows its remaining TTL.
type KnownLease struct {
	lease.Lease
	// Keys is omitted if there are more than MaxLockKeys. KeyCount is always set.
	Keys     []string
	KeyCount int
}

// KnownLeases lists up to limit leases from local state, without a quorum. Lock leases come first,
// and each group is sorted by ID. all is the total number of leases.
func (s *Service) KnownLeases(
	ctx context.Context, limit int,
) (found []KnownLease, all int, err error) {
	ids, err := s.LockLeases(ctx, limit)
	if err != nil {
		return nil, 0, err
	}
	access, err := s.Auth.Allow(ctx, s.Auth.MayReadLeases)
	if err != nil {
		return nil, 0, err
	}
	leases, locks := s.Store.Leases(), len(ids)
	for _, l := range leases {
		if len(ids) == limit {
			break
		}
		if _, isLock := slices.BinarySearch(ids[:locks], l.ID); !isLock {
			ids = append(ids, l.ID)
		}
	}
	for _, id := range ids {
		l, ok := s.Store.LookUpLease(id)
		known := KnownLease{Lease: l, KeyCount: s.Store.LeaseKeyCount(id)}
		if known.KeyCount <= MaxLockKeys {
			_, known.Keys, _ = s.Store.Lease(id)
		}
		if ok {
			found = append(found, known)
		}
	}
	return found, len(leases), access.Validate()
}

// LeaseOrder is a sort order of FindLeases.
type LeaseOrder string

// The sort orders: by lease ID, by granted TTL, and by the number of attached keys.
const (
	LeasesByID   LeaseOrder = "id"
	LeasesByTTL  LeaseOrder = "ttl"
	LeasesByKeys LeaseOrder = "keys"
)

// LeaseQuery selects and sorts leases.
type LeaseQuery struct {
	// Text must occur in the hexadecimal lease ID or in one of the lease's keys.
	Text       string
	Order      LeaseOrder
	Descending bool
	Limit      int
}

// FindLeases returns the first q.Limit leases that match a query, and the number of all matches. It
// reads local state and needs no quorum.
func (s *Service) FindLeases(
	ctx context.Context, q LeaseQuery,
) (found []KnownLease, matches int, err error) {
	access, err := s.Auth.Allow(ctx, s.Auth.MayReadLeases)
	if err != nil {
		return nil, 0, err
	}
	hasText := func(text string) bool { return strings.Contains(text, q.Text) }
	for _, l := range s.Store.Leases() {
		if err := ctx.Err(); err != nil {
			return nil, 0, err
		}
		if !hasText(strconv.FormatInt(int64(l.ID), 16)) {
			if _, keys, _ := s.Store.Lease(l.ID); !slices.ContainsFunc(keys, hasText) {
				continue
			}
		}
		found = append(found, KnownLease{Lease: l, KeyCount: s.Store.LeaseKeyCount(l.ID)})
	}
	slices.SortFunc(found, q.compare)
	matches, found = len(found), found[:min(len(found), q.Limit)]
	for i := range found {
		if l := &found[i]; l.KeyCount <= MaxLockKeys {
			_, l.Keys, _ = s.Store.Lease(l.ID)
		}
	}
	return found, matches, access.Validate()
}

func (q LeaseQuery) compare(a, b KnownLease) int {
	if q.Descending {
		a, b = b, a
	}
	order := 0
	switch q.Order {
	case LeasesByTTL:
		order = cmp.Compare(a.TTL, b.TTL)
	case LeasesByKeys:
		order = cmp.Compare(a.KeyCount, b.KeyCount)
	}
	return cmp.Or(order, cmp.Compare(a.ID, b.ID))
}
