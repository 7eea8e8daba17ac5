package keycmd

import (
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// maxTableChanges is the number of changes above which the table summarizes a revision.
const maxTableChanges = 20

// historyList is the result of the history command.
type historyList struct {
	rows []historyRow // newest first
	// more is set if there may be older changes.
	more            bool
	compactRevision int64
}

// historyRow is one change. With a summary, it is the first change of a revision, and stands for
// all of them.
type historyRow struct {
	*keyspb.Change
	summary *revisionSummary
}

// revisionSummary describes the changes of one revision to the selected keys.
type revisionSummary struct {
	puts, deletes int64
	prefix        []byte // of all their keys
}

func (s *revisionSummary) add(c *keyspb.Change) {
	if s.puts+s.deletes == 0 {
		s.prefix = c.Key
	}
	n := 0
	for n < min(len(s.prefix), len(c.Key)) && s.prefix[n] == c.Key[n] {
		n++
	}
	for n > 0 && n < len(s.prefix) && !utf8.RuneStart(s.prefix[n]) {
		n-- // half of a character would make the prefix print as binary
	}
	s.prefix = s.prefix[:n]
	if c.Deleted {
		s.deletes++
	} else {
		s.puts++
	}
}

func (s *revisionSummary) counts() string {
	var parts []string
	if s.puts > 0 {
		parts = append(parts, textutil.Pluralize(s.puts, "put"))
	}
	if s.deletes > 0 {
		parts = append(parts, textutil.Pluralize(s.deletes, "delete"))
	}
	return strings.Join(parts, ", ")
}

// latestRevisions collects the rows of the latest revisions from changes that arrive oldest first.
// Its memory depends on maxRows, and not on the number of changes.
type latestRevisions struct {
	// maxChanges is the number of changes above which a revision is summarized.
	maxRows, maxChanges int64
	// revisions has the rows of each, oldest first. Only the last one can be incomplete.
	revisions  [][]historyRow
	rows       int64 // of the complete revisions
	hasDropped bool
}

func (l *latestRevisions) add(c *keyspb.Change) {
	if n := len(l.revisions); n == 0 || l.revisions[n-1][0].Revision != c.Revision {
		l.endRevision()
		l.revisions = append(l.revisions, []historyRow{{Change: c}})
		return
	}
	rows := &l.revisions[len(l.revisions)-1]
	first := &(*rows)[0]
	if first.summary == nil && int64(len(*rows)) < l.maxChanges {
		*rows = append(*rows, historyRow{Change: c})
		return
	}
	if first.summary == nil {
		first.summary = new(revisionSummary)
		for _, row := range *rows {
			first.summary.add(row.Change)
		}
		*rows = []historyRow{*first}
	}
	first.summary.add(c)
}

// endRevision must follow the last change of each revision. It drops the oldest revisions that
// exceed maxRows. They are dropped whole, because --before cannot continue within one.
func (l *latestRevisions) endRevision() {
	if len(l.revisions) == 0 {
		return
	}
	l.rows += int64(len(l.revisions[len(l.revisions)-1]))
	for l.rows > l.maxRows {
		l.rows -= int64(len(l.revisions[0]))
		l.revisions, l.hasDropped = l.revisions[1:], true
	}
}

// readRange returns the rows of the latest revisions, up to c.limit.
func (c *historyCommand) readRange(
	cmd *cobra.Command, kv subtreeClient, start, end []byte,
) (*historyList, error) {
	defer kv.progress.End()
	req := &keyspb.ChangesRequest{
		Key: start, RangeEnd: end, Since: c.since.Message(), Until: c.until.Message(),
		MaxValueBytes: c.maxValueBytes(), Serializable: c.stale,
	}
	all := &historyList{}
	// The member's limit counts changes, so a summary leaves rows for a further request.
	for before := c.before; ; before = all.rows[len(all.rows)-1].Revision {
		if before > 0 { // it continues a list, and so precedes --until
			req.Until = &keyspb.Moment{Revision: max(before-1, 1)}
		}
		page := c.newPage()
		if c.limit > 0 {
			req.Limit = c.limit - int64(len(all.rows))
			page.maxRows = req.Limit
		}
		last, err := readChanges(cmd, kv, req, page)
		if err != nil {
			return nil, err
		}
		for _, rows := range slices.Backward(page.revisions) {
			all.rows = append(all.rows, rows...)
		}
		all.more, all.compactRevision = last.More || page.hasDropped, last.CompactRevision
		isFull := page.hasDropped || page.rows == page.maxRows
		if isFull || !last.More || page.rows == 0 {
			return all, nil
		}
	}
}

// newPage returns a collector without a limit of rows. JSON is for programs, so it has every
// revision in full that fits into the limit.
func (c *historyCommand) newPage() *latestRevisions {
	page := &latestRevisions{maxRows: math.MaxInt64, maxChanges: c.limit}
	switch {
	case c.limit == 0:
		page.maxChanges = math.MaxInt64
	case !c.output.JSON():
		page.maxChanges = min(c.limit, maxTableChanges)
	}
	return page
}

// readChanges adds the changes of req to page, and returns the last response.
func readChanges(
	cmd *cobra.Command, kv subtreeClient, req *keyspb.ChangesRequest, page *latestRevisions,
) (*keyspb.ChangesResponse, error) {
	last := &keyspb.ChangesResponse{}
	err := kv.source(cmd.Context()).Changes(cmd.Context(), req,
		func(resp *keyspb.ChangesResponse) error {
			if resp.Gap != nil {
				kv.progress.End()
				progname.Fprintf(cmd.ErrOrStderr(), "kvorum: warning: %s\n", describeGap(resp.Gap))
			}
			for _, change := range resp.Changes {
				page.add(change)
			}
			last = resp
			return nil
		})
	page.endRevision()
	return last, err
}
