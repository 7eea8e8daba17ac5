package keycmd

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"strconv"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// maxShownValueBytes is the size above which a difference shows only the size of a value.
const maxShownValueBytes = 200

// subtreeResult is the output with -o json.
type subtreeResult struct {
	DryRun       bool `json:"dry_run"`
	Atomic       bool `json:"atomic"`
	Transactions int  `json:"transactions"`
	Created      int  `json:"created"`
	Updated      int  `json:"updated"`
	Deleted      int  `json:"deleted"`
	Unchanged    int  `json:"unchanged"`
	Leased       int  `json:"omitted_leased,omitempty"`
	// Revision is that of the last write, or the revision that was read if nothing was written.
	Revision int64 `json:"revision"`
	// Revert is the argument of "kvorum undo --revert" that takes the change back.
	Revert  string             `json:"revert,omitempty"`
	Changes []subtreeKeyChange `json:"changes"`
	Skipped []subtreeKeyChange `json:"skipped,omitempty"`
}

// subtreeKeyChange has an action, or the reason why an undo has skipped the key.
type subtreeKeyChange struct {
	Action    subtree.Action `json:"action,omitempty"`
	Reason    subtree.Reason `json:"reason,omitempty"`
	Key       *string        `json:"key,omitempty"`
	KeyBase64 *string        `json:"key_base64,omitempty"`
}

func keyChangeOf(action subtree.Action, key []byte) subtreeKeyChange {
	text, encoded := terminal.JSONBytes(key)
	return subtreeKeyChange{Action: action, Key: text, KeyBase64: encoded}
}

func (c *subtreeChange) resultOf(p *preparedChange) subtreeResult {
	txns := p.schedule.Transactions
	r := subtreeResult{
		DryRun: c.dryRun, Atomic: txns <= 1, Transactions: txns, Revision: p.Revision,
		Created: p.Count(subtree.Create), Updated: p.Count(subtree.Update),
		Deleted: p.Count(subtree.Delete), Unchanged: p.Unchanged, Leased: p.Leased,
		Revert: p.revert.String(), Changes: []subtreeKeyChange{},
	}
	if c.vacated != "" {
		r.Deleted += len(p.Changes)
	}
	return r
}

// print prints the result of a change or of its dry run.
func (c *subtreeChange) print(out io.Writer, p *preparedChange) error {
	r := c.resultOf(p)
	if c.output.JSON() {
		r.addKeys(p.Plan)
		return terminal.PrintJSON(out, r)
	}
	atomicity := "in one transaction (atomic)"
	if !r.Atomic {
		atomicity = fmt.Sprintf("in %d transactions (not atomic)", r.Transactions)
	}
	switch {
	case len(p.Changes) == 0:
		fmt.Fprintf(out, "No changes; %s up to date.\n", textutil.Pluralize(r.Unchanged, "key"))
	case c.dryRun:
		if err := printSubtreeChanges(out, p.Changes); err != nil {
			return err
		}
		fmt.Fprintf(out, "Dry run: %d to create, %d to update, %d to delete, %d unchanged, %s.\n",
			r.Created, r.Updated, r.Deleted, r.Unchanged, atomicity)
	default:
		fmt.Fprintf(out, "%d created, %d updated, %d deleted, %d unchanged, %s.\n",
			r.Created, r.Updated, r.Deleted, r.Unchanged, atomicity)
	}
	return nil
}

func (r *subtreeResult) addKeys(p *subtree.Plan) {
	for _, c := range p.Changes {
		if c.From != nil {
			r.Changes = append(r.Changes, keyChangeOf(subtree.Delete, c.From.Key))
		}
		r.Changes = append(r.Changes, keyChangeOf(c.Action, []byte(c.Key)))
	}
	for _, k := range p.Skipped {
		skipped := keyChangeOf("", []byte(k.Key))
		skipped.Reason = k.Reason
		r.Skipped = append(r.Skipped, skipped)
	}
}

func printSubtreeChanges(out io.Writer, changes []subtree.Change) error {
	buffered := bufio.NewWriter(out)
	for _, c := range changes {
		printSubtreeChange(buffered, c)
	}
	return buffered.Flush()
}

func printSubtreeChange(out io.Writer, c subtree.Change) {
	if c.From != nil {
		fmt.Fprintf(out, "- %s\n", terminal.Quote(c.From.Key))
	}
	key := terminal.Quote([]byte(c.Key))
	switch old := c.Old.GetValue(); {
	case c.Action == subtree.Delete:
		fmt.Fprintf(out, "- %s (was %s)\n", key, summarizeValue(old))
	case c.Action == subtree.Create:
		fmt.Fprintf(out, "+ %s = %s\n", key, summarizeValue(c.Value))
	case bytes.Equal(old, c.Value) && c.From == nil:
		fmt.Fprintf(out, "~ %s (only the lease differs)\n", key)
	case subtree.IsText(old) && subtree.IsText(c.Value) && !(isShort(old) && isShort(c.Value)):
		fmt.Fprintf(out, "~ %s\n", key)
		for line := range bytes.Lines(diff.Diff("", old, "", c.Value)) {
			// Skip the file names, which are empty.
			if text := string(line); text != "diff  \n" && text != "--- \n" && text != "+++ \n" {
				fmt.Fprintf(out, "    %s", text)
			}
		}
	default:
		fmt.Fprintf(out, "~ %s = %s (was %s)\n", key, summarizeValue(c.Value), summarizeValue(old))
	}
}

func isShort(value []byte) bool {
	return len(value) <= maxShownValueBytes && !bytes.Contains(value, []byte("\n"))
}

func summarizeValue(value []byte) string {
	if !subtree.IsText(value) || len(value) > maxShownValueBytes {
		return "<" + terminal.Size(int64(len(value))) + ">"
	}
	return strconv.Quote(string(value))
}
