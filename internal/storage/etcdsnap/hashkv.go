package etcdsnap

import (
	"hash/crc32"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"
)

// HashKV returns the checksum that etcd's HashKV call returns for the same keys at revision rev,
// which must not be below s.Compacted. It reads s.Revisions twice, and needs a few bytes of memory
// for each key that existed at the compaction revision.
//
// etcd computes the CRC-32C of its "key" bucket up to rev. Of the revisions up to the compaction
// revision, it includes those that are still current at rev. If no key exists at rev, it includes
// all that were current at the compaction revision.
func (s State) HashKV(rev int64) (uint32, error) {
	type retained struct {
		main, sub  int64
		superseded bool
	}
	compacted := make(map[uint64]retained) // by the hash of the key
	created := 0                           // keys created minus keys deleted since the compaction
	err := s.Revisions(func(r Revision) error {
		key := xxhash.Sum64(r.KV.Key)
		switch {
		case r.Main > rev:
		case r.Main <= s.Compacted && r.Tombstone:
			delete(compacted, key)
		case r.Main <= s.Compacted:
			compacted[key] = retained{main: r.Main, sub: r.Sub}
		default:
			if old, ok := compacted[key]; ok {
				compacted[key] = retained{old.main, old.sub, true}
			}
			if r.Tombstone {
				created--
			} else if r.KV.Version == 1 {
				created++
			}
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	hasKeys := len(compacted)+created > 0
	table := crc32.MakeTable(crc32.Castagnoli)
	sum := crc32.Checksum([]byte(bucketKey), table)
	var record []byte
	err = s.Revisions(func(r Revision) (err error) {
		if r.Main > rev {
			return nil
		}
		if r.Main <= s.Compacted {
			old := compacted[xxhash.Sum64(r.KV.Key)]
			if old.main != r.Main || old.sub != r.Sub || old.superseded && hasKeys {
				return nil
			}
		}
		record = appendRevisionKey(record[:0], r.Main, r.Sub, r.Tombstone)
		record, err = proto.MarshalOptions{}.MarshalAppend(record, r.KV)
		sum = crc32.Update(sum, table, record)
		return err
	})
	return sum, err
}
