package keycmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/kvtext"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/ops/moment"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// duTimeout is the default of --timeout. The member visits every key, and lets other work go first.
const duTimeout = time.Minute

type duCommand struct {
	keys            kvtext.Range
	separator, sort string
	since           moment.Flag
	depth           uint32
	all             bool
	req             keyspb.SizesRequest
	errOut          func() io.Writer
}

// NewDuCommand returns "kvorum du".
func NewDuCommand() *cobra.Command {
	c := &duCommand{since: moment.Flag{Text: "1h"}}
	simple := &cmdutil.Simple{Do: c.run}
	cmd := simple.Command("du [PREFIX]",
		"Show the size, history and growth of keys by prefix",
		`Show the largest prefixes under PREFIX, or in the whole database, level by level, and the
keys that have at least a tenth of the total. The row "(other)" sums up the rest of a level. This
requires read permission on all of PREFIX.

  SIZE     what the storage quota counts: the key, the value and 64 bytes for each revision
  LIVE     the part of SIZE in current values; a prefix quota counts it without the 64 bytes
  HISTORY  the part of SIZE in old revisions and deletes, which a compaction frees
  GROWTH   the part of SIZE that was written after --since
  +LIVE    the change of LIVE after --since; +KEYS is that of KEYS

If GROWTH is far above +LIVE, keys are being overwritten or deleted, and compaction limits the size.
Otherwise, keys are accumulating. Growth cannot be measured from before the last compaction.

The SIZE of all keys plus 20 KiB is the DB SIZE of "kvorum status". The member reads only its key
index, and lets writes go first.`,
		`  kvorum du
  kvorum du /registry/ --depth 1 --sort growth --since 10m
  kvorum du --separator : -o json`)
	cmd.Args = func(_ *cobra.Command, args []string) error {
		if len(args) > 1 {
			return usage.Errorf("du accepts at most one PREFIX, got %q", args)
		}
		return nil
	}
	cmd.PreRunE = c.parse
	c.errOut = cmd.ErrOrStderr
	flags := cmd.Flags()
	simple.Connect.Timeout = duTimeout
	flags.Lookup("timeout").DefValue = duTimeout.String()
	flags.Uint32VarP(&c.depth, "depth", "d", 2,
		"number of levels below PREFIX; 0 shows only the total")
	flags.BoolVarP(&c.all, "all", "a", false,
		"also show the keys with less than a tenth of the total")
	flags.Uint32Var(&c.req.Limit, "limit", 20, "maximum number of prefixes and keys to show")
	flags.StringVar(&c.separator, "separator", "/", "text that ends a level of a key")
	flags.StringVar(&c.sort, "sort", "size", "select and sort the rows by size or growth")
	flags.Var(&c.since, "since",
		"measure the growth from this `moment`: a duration before now, a time or a revision")
	flags.BoolVar(&c.keys.Quoted, "quoted", false,
		"accept PREFIX and --separator as quoted Go strings, "+
			"the form in which binary keys are printed")
	flags.BoolVar(&c.req.Serializable, "stale", false,
		"read from the member's local data, which may be out of date")
	cmdutil.With(cmd, cmdutil.EmptyArguments)
	return cmd
}

func (c *duCommand) parse(_ *cobra.Command, args []string) error {
	switch {
	case c.depth > keyspb.MaxSizeDepth:
		return usage.Errorf("invalid --depth %d: specify 0 to %d", c.depth, keyspb.MaxSizeDepth)
	case c.req.Limit < 1 || c.req.Limit > keyspb.MaxSizeRows:
		return usage.Errorf("invalid --limit %d: specify 1 to %d", c.req.Limit, keyspb.MaxSizeRows)
	case c.sort != "size" && c.sort != "growth":
		return usage.Errorf("invalid --sort %q: specify size or growth", c.sort)
	}
	prefix, err := c.keys.Read(strings.Join(args, ""))
	if err != nil {
		return err
	}
	separator, err := c.keys.Read(c.separator)
	if err != nil {
		return err
	}
	if separator == "" {
		return usage.Errorf("--separator is empty: specify a text such as / or :")
	}
	if err := c.since.Set(c.since.Text); err != nil { // it may be the default
		return err
	}
	c.req.Prefix = []byte(prefix)
	c.req.Separator = []byte(separator)
	c.req.Depth = c.depth
	c.req.OnlyLargeKeys = !c.all
	c.req.ByGrowth = c.sort == "growth"
	c.req.Since = c.since.Message()
	return nil
}

func (c *duCommand) run(
	simple *cmdutil.Simple, ctx context.Context, conn *client.Client, _ []string,
) (*cmdutil.Result, error) {
	stop := terminal.NewProgress(c.errOut()).ShowElapsed("reading the key index")
	resp, err := conn.Sizes(ctx, &c.req)
	stop()
	if err != nil {
		return nil, c.explain(err)
	}
	if c.depth == 0 { // a member returns at least one level
		resp.Rows = resp.Rows[:1]
	}
	if len(resp.Rows) == 1 {
		resp.RankingErrorBytes = 0 // there is no ranking
	}
	var text strings.Builder
	sizesTable(resp.Rows).Print(&text)
	fmt.Fprintf(&text, "\n%s\n", strings.Join(c.notes(resp, simple.Connect.Given()), "\n"))
	return &cmdutil.Result{Object: sizesJSON(resp), Text: text.String()}, nil
}

// explain adds the prefix to an error. If permission is denied, a smaller prefix is a more likely
// remedy than another role.
func (c *duCommand) explain(err error) error {
	isDenied := status.Code(errhint.Status(err)) == codes.PermissionDenied
	if len(c.req.Prefix) == 0 {
		err = fmt.Errorf("du: %w", err)
	} else {
		err = fmt.Errorf("du %s: %w", terminal.Quote(c.req.Prefix), err)
	}
	if !isDenied {
		return err
	}
	return cmdutil.HintedError{Err: err, Hint: progname.Adapt(
		": specify a PREFIX all of whose keys you may read; " +
			"\"kvorum user get NAME\" and \"kvorum role get ROLE\" show your permissions")}
}

func sizesTable(rows []*keyspb.SizeRow) *terminal.Table {
	t := new(terminal.Table)
	t.Add("SIZE", "LIVE", "HISTORY", "KEYS", "GROWTH", "+LIVE", "+KEYS", "PREFIX")
	count := func(n int64) string { return strconv.FormatInt(n, 10) }
	for _, r := range withoutLonePrefixes(rows) {
		name := terminal.Quote(r.Name)
		switch {
		case r.Kind == keyspb.SizeRow_OTHER:
			name = "(other)"
		case len(r.Name) == 0:
			name = "(all keys)"
		case r.Name[0] == '(':
			name = strconv.Quote(string(r.Name)) // it must not pass for one of the above
		}
		t.Add(terminal.Size(bytesOf(r)), terminal.Size(r.LiveBytes),
			terminal.Size(r.HistoryBytes), count(r.Keys), signed(r.GrowthBytes, terminal.Size),
			signed(r.LiveGrowthBytes, terminal.Size), signed(r.KeyGrowth, count),
			strings.Repeat("  ", int(r.Depth))+name)
	}
	return t
}

// withoutLonePrefixes replaces each prefix that has only one key with that key.
func withoutLonePrefixes(rows []*keyspb.SizeRow) (kept []*keyspb.SizeRow) {
	for _, r := range rows {
		for r.Kind == keyspb.SizeRow_KEY && len(kept) > 0 {
			previous := kept[len(kept)-1]
			isParent := previous.Depth < r.Depth
			isAllKeys := len(previous.Name) == 0
			if !isParent || isAllKeys || bytesOf(previous) != bytesOf(r) {
				break
			}
			kept = kept[:len(kept)-1]
			r = proto.CloneOf(r)
			r.Depth = previous.Depth
		}
		kept = append(kept, r)
	}
	return kept
}

func bytesOf(r *keyspb.SizeRow) int64 { return r.LiveBytes + r.HistoryBytes }

// signed formats a difference.
func signed(n int64, format func(int64) string) string {
	switch {
	case n > 0:
		return "+" + format(n)
	case n < 0:
		return "-" + format(-n)
	}
	return "0"
}

// notes returns the lines below the table. connectFlags select the same cluster again.
func (c *duCommand) notes(resp *keyspb.SizesResponse, connectFlags []string) []string {
	since := fmt.Sprintf("Growth is measured from revision %d", resp.Since.Revision)
	switch {
	case resp.Shortened && resp.Since.UnixMillis != 0:
		since += fmt.Sprintf(" (%s), not from --since %s:\nthe earlier history has been compacted",
			sinceTime(resp), c.since.Text)
	case resp.Shortened:
		since += fmt.Sprintf(", not from --since %s:\nthe earlier history has been compacted or "+
			"has no times", c.since.Text)
	case !c.since.Time.IsZero():
		since += fmt.Sprintf(" (--since %s)", c.since.Text)
	}
	notes := []string{since + "."}
	total := resp.Rows[0]
	if keptBytes := total.HistoryBytes - resp.CompactableBytes; keptBytes > 0 {
		notes = append(notes, fmt.Sprintf("The deletes of the latest revision (%s) can be "+
			"compacted only after another write.", terminal.Size(keptBytes)))
	}
	if resp.RankingErrorBytes > 0 {
		notes = append(notes, fmt.Sprintf("All numbers are exact, but \"(other)\" may hide a row "+
			"that exceeds a listed one by up to %s.", terminal.Size(resp.RankingErrorBytes)))
	}
	if bytesOf(total) == 0 && strings.HasSuffix(string(total.Name), "*") {
		notes = append(notes, "No key has this prefix: * is not a wildcard.")
	}
	if len(resp.Rows) == 1 && bytesOf(total) > 0 && c.depth > 0 {
		notes = append(notes, "To see the largest keys, add --all; to group them, set --separator.")
	}
	if resp.CompactableBytes > 0 {
		notes = append(notes, compactionNote(resp, connectFlags))
	}
	return notes
}

// compactionNote suggests a compaction. Without the connection flags, the pasted command would
// discard the history of another cluster.
func compactionNote(resp *keyspb.SizesResponse, connectFlags []string) string {
	freed := terminal.Size(resp.CompactableBytes)
	if len(resp.Rows[0].Name) > 0 {
		freed += " under this prefix"
	}
	words := slices.Concat([]string{fmt.Sprint(resp.Header.Revision)}, connectFlags)
	for i := range words {
		words[i] = textutil.ShellWord(words[i])
	}
	return progname.Sprintf("A compaction would free %s. It discards the history of ALL keys:\n"+
		"undo and history then cannot reach earlier revisions, unless the cluster has an "+
		"archive.\nTo keep a copy of the history, first run \"kvorum snapshot save\".\n"+
		"  kvorum compact %s", freed, strings.Join(words, " "))
}

// sinceTime returns the time of the revision from which the growth is measured, or "".
func sinceTime(resp *keyspb.SizesResponse) string {
	if resp.Since.UnixMillis == 0 {
		return ""
	}
	return cmdutil.FormatTime(time.UnixMilli(resp.Since.UnixMillis))
}

// jsonSizes is the output of du -o json.
type jsonSizes struct {
	Revision          int64         `json:"revision"`
	SinceRevision     int64         `json:"since_revision"`
	SinceTime         string        `json:"since_time,omitempty"`
	Shortened         bool          `json:"since_shortened"`
	CompactableBytes  int64         `json:"compactable_bytes"`
	RankingErrorBytes int64         `json:"ranking_error_bytes"`
	Rows              []jsonSizeRow `json:"rows"`
}

type jsonSizeRow struct {
	Name            *string `json:"name,omitempty"`
	NameBase64      *string `json:"name_base64,omitempty"`
	Kind            string  `json:"kind"`
	Depth           uint32  `json:"depth"`
	Bytes           int64   `json:"bytes"`
	LiveBytes       int64   `json:"live_bytes"`
	HistoryBytes    int64   `json:"history_bytes"`
	Keys            int64   `json:"keys"`
	GrowthBytes     int64   `json:"growth_bytes"`
	LiveGrowthBytes int64   `json:"live_growth_bytes"`
	KeyGrowth       int64   `json:"key_growth"`
}

func sizesJSON(resp *keyspb.SizesResponse) jsonSizes {
	out := jsonSizes{
		Revision: resp.Header.Revision, SinceRevision: resp.Since.Revision,
		SinceTime: sinceTime(resp), Shortened: resp.Shortened,
		CompactableBytes: resp.CompactableBytes, RankingErrorBytes: resp.RankingErrorBytes,
	}
	for _, r := range resp.Rows {
		row := jsonSizeRow{
			Kind: strings.ToLower(r.Kind.String()), Depth: r.Depth,
			Bytes: bytesOf(r), LiveBytes: r.LiveBytes,
			HistoryBytes: r.HistoryBytes, Keys: r.Keys, GrowthBytes: r.GrowthBytes,
			LiveGrowthBytes: r.LiveGrowthBytes, KeyGrowth: r.KeyGrowth,
		}
		row.Name, row.NameBase64 = terminal.JSONBytes(r.Name)
		out.Rows = append(out.Rows, row)
	}
	return out
}
