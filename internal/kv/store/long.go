package store

import (
	"github.com/kvorum/kvorum/internal/kv/command"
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
			if c, err := s.reader.Read(data); err == nil { // otherwise it will be rejected
				keys += g.countKeys(c.Operation)
			}
		}
	}
	return keys > s.opts.LongKeys
}

// countKeys returns the number of existing keys that an operation may read or delete.
func (g *generation) countKeys(o command.Operation) (n int) {
	o.EachKeys(func(k command.Keys) {
		switch k.Use {
		case command.Written:
		case command.Revoked:
			n += g.leases.KeyCount(k.Lease)
		default:
			keys, _ := g.state.Work(k.Key, k.End, k.Revision) // applying reports the error
			n += keys
		}
	})
	return n
}
