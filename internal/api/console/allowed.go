package console

import "github.com/kvorum/kvorum/internal/member/access"

const allowedPath = dataPath + "allowed"

// allowed is the response of allowedPath: the key ranges that the caller may read and write. The
// console uses it to hide other actions; every request is still authorized separately.
type allowed struct {
	// Revision is the member's current revision, and Compacted the oldest readable one.
	Revision  int64 `json:"revision"`
	Compacted int64 `json:"compacted"`
	// HasArchive is set if the member can read compacted revisions from its archive.
	HasArchive bool `json:"has_archive,omitempty"`
	// Read and Write are sorted by key. Their ranges neither overlap nor touch.
	Read  []keyRange `json:"read"`
	Write []keyRange `json:"write"`
}

// keyRange uses the format of the JSON gateway. An End of "\0" means all keys from Key on.
type keyRange struct {
	Key []byte `json:"key"`
	End []byte `json:"range_end"`
}

func (h *handler) allowed(q *query) (any, error) {
	ranges, err := h.member.Auth.AllowedKeys(q.r.Context())
	if err != nil {
		return nil, err
	}
	of := func(r access.KeyRange) keyRange { return keyRange(r) }
	return allowed{
		Revision: h.member.Local.Revision(), Compacted: max(h.member.Keys.CompactRevision(), 0),
		Read: list(ranges.Read, of), Write: list(ranges.Write, of),
		HasArchive: h.cfg.Archive != nil,
	}, nil
}
