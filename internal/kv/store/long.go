package store

import (
	"cmp"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/replica/group"
)

// isLong reports whether the entries may read or delete more than Options.LongKeys keys. Deleting a
// million keys takes seconds, and health checks must not block for that long. Entries whose keys
// cannot be counted are long: the failed read may succeed when they are applied.
func (s *Store) isLong(g *generation, entries []group.Entry) bool {
	keys := 0
	for i := range entries {
		for _, data := range entries[i].Commands {
			if !command.MayBeLong(data) {
				continue // most commands are then decoded only once
			}
			c, err := s.reader.Read(data)
			if err != nil {
				continue // applying rejects the command
			}
			count, err := g.countKeys(c.Operation)
			if err != nil {
				return true
			}
			keys += count
		}
	}
	return keys > s.opts.LongKeys
}

// countKeys estimates the number of keys that an operation may read or delete.
func (g *generation) countKeys(o command.Operation) (n int, err error) {
	o.EachKeys(func(k command.Keys) {
		switch k.Use {
		case command.Written:
			// The size of the entries already limits the number of puts.
		case command.Revoked:
			n += g.leases.KeyCount(k.Lease)
		default:
			keys, workErr := g.state.Work(k.Key, k.End, k.Revision)
			n += keys
			err = cmp.Or(err, workErr)
		}
	})
	return n, err
}
