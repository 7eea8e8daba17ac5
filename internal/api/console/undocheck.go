package console

import (
	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/keyspace"
)

const undoCheckPath = dataPath + "undo-check"

// undoCheck is the response of undoCheckPath; see keyspb.UndoCheckResponse.
type undoCheck struct {
	CompactedSoon bool `json:"compacted_soon"`
}

func (h *handler) undoCheck(q *query) (any, error) {
	req := &keyspb.UndoCheckRequest{Key: []byte(q.text("key"))}
	if isOn(q.text("prefix")) {
		req.Key, req.RangeEnd = keyspace.PrefixRange(q.text("key"))
	}
	resp, err := h.member.Keys.CheckUndo(q.r.Context(), req)
	if err != nil {
		return nil, err
	}
	return undoCheck{CompactedSoon: resp.CompactedSoon}, nil
}
