package store

import (
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/replica/group"
)

// isLong reports whether the entries touch more than Options.LongKeys keys. Deleting a million keys
// takes seconds, and health checks must not block for that long.
func (s *Store) isLong(g *generation, entries []group.Entry) bool {
	keys := 0
	for i := range entries {
		for _, data := range entries[i].Commands {
			if !command.MayBeLong(data) {
				continue
			}
			req, ext, err := s.reader.Read(data)
			if err != nil {
				continue // the command will be rejected
			}
			command.EachRange(req, func(key, end []byte) { keys += g.state.Count(key, end) })
			for _, id := range ext.Expired {
				keys += g.leases.KeyCount(id)
			}
			if ext.Quota != nil {
				keys += g.state.Count(ext.Quota.Range())
			}
			if req.LeaseRevoke != nil {
				keys += g.leases.KeyCount(lease.ID(req.LeaseRevoke.ID))
			}
		}
	}
	return keys > s.opts.LongKeys
}
