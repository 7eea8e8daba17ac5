package archive

import (
	"context"
	"slices"

	"github.com/kvorum/kvorum/replica/group"
)

// LastEntry returns the index and the term of the last entry in the history that is not empty. It
// reads the newest log objects. Both results are 0 if the history has only base snapshots.
func (h *History) LastEntry(ctx context.Context, from Store) (group.Index, group.Term, error) {
	for _, l := range slices.Backward(h.Logs) {
		log := readObject(ctx, from, l.name(), l.open)
		if log.err != nil {
			return 0, 0, log.err
		}
		for _, e := range slices.Backward(upTo(log.content.entries, l.To)) {
			if len(e.GetData()) > 0 {
				return group.Index(e.GetIndex()), group.Term(e.GetTerm()), nil
			}
		}
	}
	return 0, 0, nil
}
