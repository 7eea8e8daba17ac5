package bootstrap

import (
	"errors"
	"fmt"

	"github.com/kvorum/kvorum/internal/raft/history"
)

// ErrUnproven is returned for data that the cluster may lack.
var ErrUnproven = errors.New("the cluster may lack data that this member has")

// Holdings describes the data of a member that is waiting to be replaced.
type Holdings struct {
	// History is nil if it is unreadable or the member has none.
	History *history.History
	// Intact is set if nothing is known to be wrong with the files, and they hold data.
	Intact bool
}

// Check returns an error unless the member may be replaced by a cluster with the given history,
// which is nil if it has none. Data that can still be identified is replaced only with proof
// that the cluster has it (invariant R65).
func (h Holdings) Check(cluster *history.History) error {
	identified := h.History != nil && h.History.ID() != 0
	var why string
	switch {
	case h.History != nil && cluster != nil && cluster.Conflicts(*h.History):
		why = (&history.Conflict{Local: *h.History, Remote: *cluster}).Error()
	case identified && cluster != nil && cluster.Contains(*h.History):
		return nil
	case identified && cluster != nil:
		why = fmt.Sprintf("nothing proves that the cluster (%s) includes the member's data (%s)",
			cluster, h.History)
	case h.Intact:
		why = "its files are intact, and it or the cluster has no history to compare"
	default:
		return nil
	}
	return fmt.Errorf("%w: %s. Its files are unchanged: "+
		"decide which data to keep with \"kvorum conflict\"", ErrUnproven, why)
}
