package recovery

import (
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// This file describes a survey and the cost of a recovery. It decides nothing.

// Losses describes the acknowledged writes that a recovery from source can lose.
func (s *Survey) Losses(source *Source) []string {
	out := s.lostWrites(source)
	if loss := s.witnessLoss(source); loss != "" {
		out = append(out, loss)
	}
	if s.options.Archive == nil {
		out = append(out, "No archive was inspected. If the cluster has continuous backup, pass "+
			"--archive: the archive may have newer data.")
	}
	return out
}

// lostWrites is the part of Losses that the other sources show.
func (s *Survey) lostWrites(source *Source) (out []string) {
	var missing []string
	for _, other := range s.Sources {
		switch {
		case other == source:
		case other.hasQuorum:
			out = append(out, fmt.Sprintf("%s STILL SERVES with a quorum. Its writes that %s "+
				"lacks will be lost.", other.Name, source.Name))
		case other.isOnlyOnRequest() && other.isAheadOf(source):
			out = append(out, fmt.Sprintf("%s has NEWER data, up to log entry %d. Those writes "+
				"will be lost, unless you select it with --from.", other.Name, other.Index))
		case other.needsSalvage() && other.isAheadOf(source):
			out = append(out, fmt.Sprintf("%s has NEWER data in corrupt files, up to log entry "+
				"%d. Those writes will be lost, unless you pass --salvage.", other.Name,
				other.Index))
		case other.usable() && source.needsSalvage() && !other.isAheadOf(source):
			out = append(out, fmt.Sprintf("%s is intact up to log entry %d. If the salvage loses "+
				"more, pass --from %[1]s.", other.Name, other.Index))
		case other.isAheadOf(source):
			out = append(out, fmt.Sprintf("%s has NEWER data, up to log entry %d. Those writes "+
				"will be lost, including any changes of users, roles and logical clusters.",
				other.Name, other.Index))
		case other.replaced:
			out = append(out, other.Name+" has a copy that was not part of the previous "+
				"recovery. Its own writes will be lost.")
		case other.State == Unknown, other.lacksLogDisk, other.voter && !other.usable():
			missing = append(missing, other.Name)
		}
	}
	for _, name := range s.conflicting(source) {
		out = append(out, name+" has a conflicting history. Its own writes will be lost.")
	}
	if source.isOldCopy() {
		out = append(out, fmt.Sprintf("%s is an old copy that was kept on this machine. Writes "+
			"since it was set aside will be lost.", source.Name))
	}
	if len(missing) > 0 {
		after := fmt.Sprintf("log entry %d", source.Index)
		if !source.Time.IsZero() {
			after = fmt.Sprintf("revision %d (%s)", source.Revision,
				source.Time.UTC().Format(time.RFC3339))
		}
		out = append(out, fmt.Sprintf("Writes after %s that only %s received will be lost, "+
			"even if they were acknowledged. If the data of these members still exists, "+
			"start them instead.", after, textutil.List(missing)))
	}
	return out
}

// isOnlyOnRequest reports whether the source has data that only --from selects.
func (s *Source) isOnlyOnRequest() bool {
	return s.State == PassedOver || (s.condition != sound && !s.needsSalvage())
}

// Print prints the sources and their problems.
func (s *Survey) Print(out io.Writer) {
	var t terminal.Table
	t.Add("SOURCE", "STATE", "LAST ENTRY", "TERM", "REVISION", "LOCATION")
	newest := s.Newest()
	for _, source := range s.Sources {
		state, index, term, revision := string(source.State), "-", "-", "-"
		if source == newest {
			state += ", newest"
		}
		if source.Index != 0 {
			index, term = strconv.FormatUint(source.Index, 10), strconv.FormatUint(source.Term, 10)
			if revision = strconv.FormatInt(source.Revision, 10); source.State != Restorable {
				revision += " or later"
			}
		}
		t.Add(source.Name, state, index, term, revision, source.Location)
	}
	w := s.Witness
	if w != nil {
		state, index, term := w.State, "-", "-"
		if w.EngagedBy != "" {
			state += " by " + w.EngagedBy
		}
		if w.Index != 0 {
			index, term = fmt.Sprintf("%d or later", w.Index), strconv.FormatUint(w.Term, 10)
		}
		t.Add("witness", state, index, term, "-", w.Location)
	}
	t.Print(out)
	fmt.Fprintln(out)
	if w != nil && w.Problem != "" {
		fmt.Fprintf(out, "witness: %s\n", w.Problem)
	}
	for _, problem := range s.problems() {
		fmt.Fprintln(out, problem)
	}
}

func (s *Survey) problems() (all []string) {
	for _, source := range s.Sources {
		if source.Problem != "" {
			all = append(all, source.Name+": "+source.Problem)
		}
	}
	return all
}
