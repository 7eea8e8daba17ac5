package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/replica/group"
)

// Marks are ordered by index, but their times can be wrong for a while, on a single member and in
// the archives of older releases. A time is therefore located among all marks before a restore:
//
//	clock ahead    10:00   11:01   10:02   10:03   10:04     10:03:30 is crossed twice
//	clock behind   10:00   09:01   09:02   10:03   10:04     10:01:30 may be before either 09:0x
//
// A crossing is a pair of neighboring marks between which the time falls. It is an artifact if the
// clock jumped there, which shows in a backward step that leaves or rejoins the correct time within
// the same interval. A restore requires exactly one crossing that is not an artifact.

// ErrAmbiguousTime is returned, together with ErrNoSuchState, if the recorder's clock went backward
// and a time does not identify one state. The message lists the candidates.
var ErrAmbiguousTime = errors.New("the time is ambiguous")

const (
	// clockTolerance is the largest backward step that counts as skew between two leaders.
	clockTolerance = time.Second
	// nearbyLogs is the number of log objects that are read on each side of a crossing or a step.
	// A name shows only the last mark, and so hides a step that is shorter than its object.
	nearbyLogs = 3
	// maxReadLogs limits the log objects that are read in order to locate a time.
	maxReadLogs = 64
	// maxCandidates limits the crossings that an error lists.
	maxCandidates = 5
)

// markPair is two neighboring marks.
type markPair struct{ from, to Mark }

func (p markPair) stepsBack() bool { return p.from.Time.Sub(p.to.Time) > clockTolerance }

func (p markPair) crosses(t time.Time) bool { return !p.from.Time.After(t) && p.to.Time.After(t) }

// explainedBy reports whether the crossing p may be the jump that the backward step compensates.
func (p markPair) explainedBy(step markPair) bool {
	if step.to.Index <= p.from.Index { // the clock fell behind, and may have caught up here
		return step.from.Time.After(p.from.Time) &&
			step.from.Time.Sub(p.to.Time) <= clockTolerance
	}
	return step.to.Time.Before(p.to.Time) && p.from.Time.Sub(step.to.Time) <= clockTolerance
}

// candidates returns the marks to which the time of the crossing p may refer. They include those
// between p and the nearest steps that explain it, because their times are wrong.
func (p markPair) candidates(steps []markPair) (first, last Mark) {
	first, last = p.from, p.from
	for _, step := range steps {
		switch {
		case !p.explainedBy(step):
		case step.to.Index <= p.from.Index:
			first = step.from
		case last.Index == p.from.Index:
			last = step.from
		}
	}
	return first, last
}

// target is a Point, and for a time also the crossing at which it was located.
type target struct {
	Point
	// floor and limit are the indexes of the crossing's marks, or 0 if there is no crossing.
	floor, limit group.Index
	// warning is Restored.Warning.
	warning string
}

// before reports whether all entries up to mark m are needed.
func (t target) before(m Mark) bool {
	return t.limit != 0 && m.Index <= t.floor || t.Point.before(m)
}

// follows reports whether the target can be reached from a base snapshot.
func (t target) follows(b Base) bool {
	return b.Index < t.floor || (t.limit == 0 || b.Index < t.limit) && t.Point.before(b.Mark)
}

// markReader returns the marks in a log object, or nil if it is lost.
type markReader func(Log) ([]Mark, error)

// locate finds the crossing of a point in time. If read is nil, it only estimates it from the names
// of the objects.
func (h *History) locate(p Point, read markReader) (target, error) {
	out := target{Point: p}
	if p.Time.IsZero() {
		return out, nil
	}
	marks, err := h.marksAround(p.Time, read)
	if err != nil {
		return out, err
	}
	crossings, sound, steps := findCrossings(marks, p.Time)
	switch outside := p.Time.Before(h.Bases[0].Time) || p.Time.After(h.Until.Time); {
	case len(crossings) == 0 || len(sound) == 0 && outside:
		return out, nil
	case len(sound) == 1:
	case read == nil:
		sound = crossings
	default:
		return out, fmt.Errorf("%w: state %s: %w because %s: restore by revision or index "+
			"instead; the candidates are %s", ErrNoSuchState, p, ErrAmbiguousTime,
			describeSteps(steps, p.Time), describeCandidates(crossings, steps))
	}
	out.floor, out.limit = sound[0].from.Index, sound[0].to.Index
	if len(steps) > 0 {
		out.warning = describeSteps(steps, p.Time) + ", so nearby times in the archive may be " +
			"wrong: check the restored data, or restore by revision or index"
	}
	return out, nil
}

// Bracket returns the last mark that may be at or before a time, and the first one that may be
// after it. They are neighbors unless the time is ambiguous. A mark is zero if there is none.
func (h *History) Bracket(
	ctx context.Context, from Store, t time.Time,
) (before, after Mark, _ error) {
	marks, err := h.marksAround(t, marksFrom(ctx, from))
	if err != nil {
		return before, after, err
	}
	crossings, sound, steps := findCrossings(marks, t)
	switch last := marks[len(marks)-1]; {
	case len(sound) == 1:
		return sound[0].from, sound[0].to, nil
	case len(sound) == 0 && !last.Time.After(t):
		return last, after, nil
	case len(crossings) == 0 || (len(sound) == 0 && marks[0].Time.After(t)):
		return before, marks[0], nil
	}
	_, before = crossings[len(crossings)-1].candidates(steps)
	first, _ := crossings[0].candidates(steps)
	next := slices.IndexFunc(marks, func(m Mark) bool { return m.Index > first.Index })
	return before, marks[next], nil
}

// findCrossings returns the crossings of t, those of them that are no artifacts, and the backward
// steps.
func findCrossings(marks []Mark, t time.Time) (crossings, sound, steps []markPair) {
	crossed := false // since the last step; skew can repeat a crossing
	for i := 1; i < len(marks); i++ {
		switch pair := (markPair{marks[i-1], marks[i]}); {
		case pair.stepsBack():
			steps, crossed = append(steps, pair), false
		case pair.crosses(t) && !crossed:
			crossings, crossed = append(crossings, pair), true
		}
	}
	sound = slices.DeleteFunc(slices.Clone(crossings), func(c markPair) bool {
		return slices.ContainsFunc(steps, c.explainedBy)
	})
	return crossings, sound, steps
}

// marksAround returns the marks of the history in index order: all of them near t and near backward
// steps, and elsewhere one for each log object.
func (h *History) marksAround(t time.Time, read markReader) ([]Mark, error) {
	marks, logs := h.outline()
	if read == nil {
		return marks, nil
	}
	var crossings, steps []int
	for i := 1; i < len(marks); i++ {
		if pair := (markPair{marks[i-1], marks[i]}); pair.crosses(t) {
			crossings = append(crossings, i)
		} else if pair.stepsBack() {
			steps = append(steps, i)
		}
	}
	if t.After(h.Until.Time) && len(steps) == 0 {
		return marks, nil
	}
	inside := make(map[int][]Mark)
	for _, at := range append(crossings, steps...) {
		for i := max(at-nearbyLogs, 0); i <= min(at+nearbyLogs, len(marks)-1); i++ {
			if _, done := inside[i]; done || logs[i] == nil || len(inside) == maxReadLogs {
				continue
			}
			all, err := read(*logs[i])
			if err != nil {
				return nil, err
			}
			inside[i] = slices.DeleteFunc(all, func(m Mark) bool {
				return m.Index <= marks[i-1].Index || m.Index > logs[i].To
			})
		}
	}
	var out []Mark
	for i, m := range marks {
		if inside[i] == nil {
			out = append(out, m)
		}
		for _, m := range inside[i] {
			if len(out) == 0 || m.Index > out[len(out)-1].Index {
				out = append(out, m)
			}
		}
	}
	return out, nil
}

// outline returns the marks that the names of the objects show, and the log object of each, or nil.
// A base snapshot counts only where no log leads to it, because its time is taken later.
//
// The name of a log object does not show the index of its last mark. The result has the lowest
// possible one.
func (h *History) outline() (marks []Mark, logs []*Log) {
	reached := group.Index(0)
	for _, b := range h.Bases {
		if b.Index <= reached {
			continue
		}
		marks, logs, reached = append(marks, b.Mark), append(logs, nil), b.Index
		path, _ := h.path(b.Index, h.Until.Index)
		for i, l := range path {
			m := l.Last
			m.Index, reached = reached+1, l.To
			// An object without marks repeats the previous mark in its name.
			if i == 0 || m.Label != path[i-1].Last.Label || !m.Time.Equal(path[i-1].Last.Time) {
				marks, logs = append(marks, m), append(logs, &path[i])
			}
		}
	}
	// The end is a mark of its own only if the group was idle until then.
	if end := h.Until; end.Time.After(marks[len(marks)-1].Time) {
		end.Index++
		marks, logs = append(marks, end), append(logs, nil)
	}
	return marks, logs
}

// describeSteps describes the backward step that is closest to t.
func describeSteps(steps []markPair, t time.Time) string {
	distance := func(s markPair) time.Duration {
		return min(s.from.Time.Sub(t).Abs(), s.to.Time.Sub(t).Abs())
	}
	closest := steps[0]
	for _, s := range steps {
		if distance(s) < distance(closest) {
			closest = s
		}
	}
	return fmt.Sprintf("the recorder's clock went backward from %s to %s after %s",
		formatTime(closest.from.Time), formatTime(closest.to.Time), closest.from.state())
}

// describeCandidates lists the ranges of states that a time may refer to.
func describeCandidates(crossings, steps []markPair) string {
	var out []string
	for _, c := range crossings[:min(len(crossings), maxCandidates)] {
		first, last := c.candidates(steps)
		if text := first.state(); text == last.state() {
			out = append(out, text)
		} else {
			out = append(out, text+" to "+last.state())
		}
	}
	return strings.Join(out, ", ")
}

// marksFrom returns a markReader for a store. The restore itself reports lost objects that it
// needs.
func marksFrom(ctx context.Context, from Store) markReader {
	return func(l Log) ([]Mark, error) {
		got := readObject(ctx, from, l.name(), l.open)
		if isLost(got.err) {
			return nil, nil
		}
		return append([]Mark{}, got.content.marks...), got.err
	}
}
