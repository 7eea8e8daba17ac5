package recovery

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/util/errhint"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
	"github.com/kvorum/kvorum/replica/witness"
)

// Witness is the cluster's witness. It has no data, but its record shows how far the cluster got.
type Witness struct {
	Location string `json:"location"`
	// State is released, engaged, invalid or unreachable.
	State   string `json:"state"`
	Problem string `json:"problem,omitempty"`
	// EngagedBy is the member that may have acknowledged writes together with the witness.
	EngagedBy string `json:"engaged_by,omitempty"`
	// Term and Index identify a log entry that the cluster has reached. They are zero if the
	// witness has never been used.
	Term  uint64 `json:"last_term"`
	Index uint64 `json:"last_index"`

	record group.WitnessRecord
}

// votes reports whether the witness exists and can be part of a quorum.
func (w *Witness) votes() bool { return w != nil && w.Problem == "" }

func (s *Survey) cluster() uint64 {
	id, _ := strconv.ParseUint(s.ClusterID, 16, 64) // every source reports it in hexadecimal
	return id
}

// addWitness reads the record of the witness that votes according to the newest data directory.
func (s *Survey) addWitness(ctx context.Context) {
	if s.newest == nil || !s.newest.witnessVotes || s.newest.witness == nil {
		return
	}
	at := s.newest.witness
	w := &Witness{Location: at.Location, State: "released"}
	s.Witness = w
	from := witness.Provider{}.Open(s.cluster(), at.ID, at.Location, s.witnessFlag)
	r, _, err := witnessctl.Load(ctx, from, at.ID)
	switch {
	case err != nil:
		w.State, w.Problem = string(Unreachable), errhint.OneLine(err.Error())
		return
	case r.Invalid:
		w.State, w.Problem = "invalid", "the record was rolled back, or fenced by an earlier "+
			"recovery; if another member was recovered, join its cluster instead"
		return
	case r.Engaged:
		w.State, w.EngagedBy = "engaged", r.Member.String()
		for _, m := range s.members {
			if m.ID == r.Member.String() {
				w.EngagedBy = cmp.Or(m.Name, m.ID)
			}
		}
	}
	w.record, w.Term, w.Index = r, uint64(r.LogTerm), uint64(r.LogIndex)
}

// reachedBy reports whether the log of source is at least as complete as the record's mark.
func (w *Witness) reachedBy(source *Source) bool {
	if source.Term == 0 { // an archive that ends with a base snapshot
		return source.Index >= w.Index
	}
	return cmp.Or(cmp.Compare(source.Term, w.Term), cmp.Compare(source.Index, w.Index)) >= 0
}

// elects reports whether the witness would vote for one of the given voters if all of them were
// running. It follows the voting rule in replica/core/witnessvote.go.
func (w *Witness) elects(voters []*Source) bool {
	r := w.record
	hasEngaged := slices.ContainsFunc(voters, func(s *Source) bool {
		// A directory with fewer starts is a copy from before the engagement.
		return s.ID == r.Member.String() && (s.remote || s.starts >= raftlog.Starts(r.Boot))
	})
	return slices.ContainsFunc(voters, func(s *Source) bool {
		return w.reachedBy(s) && (!r.Engaged || hasEngaged || s.Term > uint64(r.Term))
	})
}

// witnessLoss describes what the witness shows about a recovery from source, or returns "".
func (s *Survey) witnessLoss(source *Source) string {
	w := s.Witness
	switch {
	case w == nil || w.State == "invalid":
		return ""
	case !w.votes():
		return "The witness could not be read. If you restore access to it, starting the " +
			"surviving members may be enough, without data loss."
	case !w.reachedBy(source) && w.record.Engaged:
		return fmt.Sprintf("The witness shows that %s MISSED writes: %s continued without it, "+
			"from log entry %d on. All writes acknowledged since then will be lost.", source.Name,
			w.EngagedBy, w.Index)
	case !w.reachedBy(source):
		return fmt.Sprintf("The witness shows that %s MISSED writes: the cluster reached at least "+
			"log entry %d. The acknowledged writes that it lacks will be lost.", source.Name,
			w.Index)
	case w.record.Engaged && !w.elects([]*Source{source}):
		return fmt.Sprintf("The witness shows that %s could acknowledge writes without %s, after "+
			"log entry %d. It does not record whether there were any.", w.EngagedBy, source.Name,
			w.Index)
	}
	return ""
}

// FenceWitness keeps the former members from forming a quorum with the witness. recovered is the
// setting in the recovered data, or nil. The error includes the remedy.
func (s *Survey) FenceWitness(
	ctx context.Context, recovered *store.WitnessSetting,
) (fenced bool, errs []error) {
	settings := []*store.WitnessSetting{recovered}
	for _, source := range s.Sources { // the recovered data need not be the newest
		settings = append(settings, source.witness)
	}
	seen := make(map[store.WitnessSetting]bool)
	for _, at := range settings {
		if at == nil || seen[*at] {
			continue
		}
		seen[*at] = true
		err := witnessctl.Fence(ctx, witness.Provider{}, s.cluster(), witnessctl.Setting(*at),
			s.witnessFlag)
		if err != nil {
			errs = append(errs, err)
		}
		fenced = fenced || at.ID != 0
	}
	return fenced && len(errs) == 0, errs
}
