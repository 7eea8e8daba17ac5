package archive

import (
	"context"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/replica/group"
)

// checkAhead reports a problem if the archive has committed entries that this group has lost. That
// happens when a lagging member is forced to form a new cluster, or when data directories are
// rolled back to an old copy. h is the newest history, which this member cannot continue. Recording
// proceeds with a new history; checkAhead returns an error only if a request fails.
func (r *Recorder) checkAhead(ctx context.Context, h *History, now Mark) error {
	// Without signs, a group that was deliberately restored looks the same.
	if r.cfg.Signs == nil || len(h.Bases) == 0 || !r.isOwn(h.Group, h.signs) {
		return nil
	}
	last, err := h.lastProof(ctx, r.cfg.Store)
	reached := now.Label
	if r.hasJumped(h, reached) {
		reached -= min(reached, r.cfg.LabelJump)
	}
	if err != nil || (h.Until.Label <= reached && !r.lacks(last, now.Index)) {
		return err
	}
	lost := "acknowledged writes"
	if h.Until.Label <= reached {
		lost = "log entries, which may be writes or only restarts,"
	}
	ahead := fmt.Errorf("the archive is ahead of this cluster: it has %s up to %s (%s) that the "+
		"cluster has lost, for example through --force-new-cluster or restored disks: to recover "+
		"them, stop the cluster and restore it with --from %s --at %[3]s (see \"kvorum restore "+
		"--help\"); if a root and its logical clusters are affected, use the root's archive "+
		"and add --all and --fence; if one logical cluster is, restore only that to the same "+
		"time (see \"kvorum cluster restore --help\"); "+
		"to accept the loss, restart this member once the archive has a new base snapshot", lost,
		h.Until.state(), formatTime(h.Until.Time), r.cfg.Store)
	known := false
	r.change(func(s *Status) { s.Base, known, r.ahead = Mark{}, r.ahead != nil, ahead })
	if !known {
		r.cfg.Logger.Error("the archive is ahead of this cluster", "archive",
			r.cfg.Store.String(), "error", ahead)
	}
	return nil
}

// hasJumped reports whether Config.LabelJump lies between the end of h and a label. Half of it
// suffices, because the forced member may have lagged behind the archive.
func (r *Recorder) hasJumped(h *History, label uint64) bool {
	return r.cfg.LabelJump != 0 && label > h.Until.Label+r.cfg.LabelJump/2
}

// IsAhead reports whether Status.Problem includes that the archive has committed entries that this
// group has lost.
func (r *Recorder) IsAhead() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ahead != nil && r.status.Recording
}

// lastProof returns the proof of the last non-empty entry in the history.
func (h *History) lastProof(ctx context.Context, from Store) (proof, error) {
	last := h.ends[h.lastRun()].Proof // up to endInterval older than the logs
	for _, l := range slices.Backward(h.Logs) {
		if uint64(l.To) <= last.Index {
			break
		}
		log := readObject(ctx, from, l.name(), l.open)
		if isLost(log.err) {
			continue
		}
		if log.err != nil {
			return last, log.err
		}
		for _, e := range slices.Backward(upTo(log.content.entries, l.To)) {
			if len(e.GetData()) > 0 {
				return proofOf(e), nil
			}
		}
	}
	return last, nil
}

// lacks reports whether this member is known never to have applied an entry. An entry that
// has been compacted out of the member's log counts as applied.
func (r *Recorder) lacks(p proof, applied group.Index) bool {
	if p.Index == 0 || p.Index > uint64(applied) {
		return p.Index != 0
	}
	entries, err := r.cfg.Source.Committed(group.Index(p.Index), 1)
	return err == nil && len(entries) > 0 && proofOf(entries[0]) != p
}
