package server

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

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
func (s *Server) FindLeases(
	ctx context.Context, q LeaseQuery,
) (found []KnownLease, matches int, err error) {
	access, err := s.authorizer.Allow(ctx, func(table *auth.State, who auth.Identity) error {
		return s.authorizer.MayReadLeases(table, who)
	})
	if err != nil {
		return nil, 0, err
	}
	hasText := func(text string) bool { return strings.Contains(text, q.Text) }
	for _, l := range s.store.Leases() {
		if err := ctx.Err(); err != nil {
			return nil, 0, err
		}
		if !hasText(strconv.FormatInt(int64(l.ID), 16)) {
			if _, keys, _ := s.store.Lease(l.ID); !slices.ContainsFunc(keys, hasText) {
				continue
			}
		}
		found = append(found, KnownLease{Lease: l, KeyCount: s.store.LeaseKeyCount(l.ID)})
	}
	slices.SortFunc(found, q.compare)
	matches, found = len(found), found[:min(len(found), q.Limit)]
	for i := range found {
		if l := &found[i]; l.KeyCount <= maxLockKeys {
			_, l.Keys, _ = s.store.Lease(l.ID)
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
