package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/ops/moment"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/kubernetes/internal/history"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

// undoer holds what the commands undelete and revert share.
type undoer struct {
	selector
	isDryRun, isConfirmed bool
	verifyFor             time.Duration
}

func (u *undoer) addFlags(flags *pflag.FlagSet) {
	u.addFileFlag(flags)
	flags.BoolFunc("dry-run", "show the plan, and change nothing", func(value string) (err error) {
		// kubectl's own flag takes these words.
		switch value {
		case "client", "server", "none":
			u.isDryRun = value != "none"
		default:
			u.isDryRun, err = strconv.ParseBool(value)
		}
		return err
	})
	flags.BoolVarP(&u.isConfirmed, "yes", "y", false, "do not prompt for confirmation")
	flags.DurationVar(&u.verifyFor, "verify-for", 5*time.Second,
		"how long the controllers get to react before the result is verified")
}

func (u *undoer) confirm(ctx context.Context, question string) error {
	if u.isConfirmed {
		return nil
	}
	err := terminal.Confirm(ctx, u.in, u.errOut, question)
	if errors.Is(err, terminal.ErrNoTerminal) {
		return usage.Errorf("%w, so nothing was changed: add --yes", err)
	}
	if err != nil {
		return fmt.Errorf("%w, because only \"yes\" confirms", err)
	}
	return nil
}

// checkRevision warns if a revision is that of a change. Users copy the number from a list, but
// mean the state before it.
func (u *undoer) checkRevision(
	ctx context.Context, r *history.Reader, selection history.Selection, at moment.Moment,
) error {
	if at.Revision == 0 {
		return nil
	}
	events, _, err := r.Events(ctx, history.Query{
		Selection: selection, Since: at, Until: at.Revision,
		Keep: func(e *history.Event) bool { return e.Type != history.StatusUpdated },
	})
	for _, e := range events {
		u.warn(fmt.Sprintf("%v is already %s at revision %d: for the state before that, specify %d",
			e.Ref, e.Type, e.Revision, e.Revision-1))
	}
	return err
}

// printByKind prints how many objects of each resource get each action.
func printByKind[Action ~string](
	u *undoer, actions []Action, items iter.Seq2[stored.Ref, Action],
) {
	counts := map[string]map[Action]int{}
	for ref, action := range items {
		name := ref.Resource.String()
		if counts[name] == nil {
			counts[name] = map[Action]int{}
		}
		counts[name][action]++
	}
	table := &terminal.Table{}
	heading := []string{"RESOURCE"}
	for _, action := range actions {
		heading = append(heading, strings.ToUpper(string(action)))
	}
	table.Add(heading...)
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		row := []string{name}
		for _, action := range actions {
			row = append(row, strconv.Itoa(counts[name][action]))
		}
		table.Add(row...)
	}
	fmt.Fprintln(u.out)
	table.Print(u.out)
	fmt.Fprintln(u.out)
}
