package archive

import (
	"context"
	"fmt"
)

// Last returns the newest history that has a restorable state, or nil.
func (c *Catalog) Last() *History { return c.newest() }

// Replay is like Restore, but guarantees that into sees every entry between the points after and
// to. It starts from the latest base snapshot of the newest history that is at or before after. It
// returns ErrNoSuchState if the archive does not cover the whole range.
func (c *Catalog) Replay(
	ctx context.Context, from Store, after, to Point, into State, progress Progress,
) (*Restored, error) {
	p, err := c.planAfter(after, to, marksFrom(ctx, from))
	if err != nil {
		return nil, err
	}
	return p.restore(ctx, from, into, progress)
}

// planAfter determines the objects that Replay must read.
func (c *Catalog) planAfter(after, to Point, read markReader) (*plan, error) {
	h := c.newest()
	if h == nil {
		return nil, c.errNoBase()
	}
	out, err := h.plan(to, read)
	if err == nil && to == (Point{}) {
		err = c.checkNewest(h)
	}
	if err != nil {
		return nil, err
	}
	end := out.base.Index // where the logs of out begin
	if n := len(out.logs); n > 0 {
		end = out.logs[n-1].To
	}
	start, err := h.locate(after, read)
	if err != nil {
		return nil, err
	}
	out.base = Base{}
	for _, b := range h.Bases {
		if start.follows(b) || start.is(b.Mark) {
			out.base = b
		}
	}
	if out.base.Index == 0 {
		return nil, fmt.Errorf("%w: cannot replay the changes after %s: the archive begins at "+
			"%s, %s", ErrNoSuchState, after,
			formatTime(h.Bases[0].Time), h.Bases[0].state())
	}
	logs, gap := h.path(out.base.Index, end)
	if gap != 0 {
		return nil, fmt.Errorf("%w: the log is missing from entry %d, after %s, %s",
			ErrNoSuchState, gap, formatTime(out.base.Time), out.base.state())
	}
	out.logs = logs
	return out, nil
}
