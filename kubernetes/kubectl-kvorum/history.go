package main

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/ops/moment"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/kubernetes/internal/fields"
	"github.com/kvorum/kvorum/kubernetes/internal/history"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

// eventLister holds what the commands history and deleted share.
type eventLister struct {
	selector
	since  moment.Flag
	output listOutput
}

func (l *eventLister) addFlags(flags *pflag.FlagSet) {
	_ = l.since.Set("1h") // a valid moment
	flags.Var(&l.since, "since", "list the changes from this `moment` on")
	l.addNamespacesFlag(flags)
	l.output.add(flags)
}

func (s *selector) addNamespacesFlag(flags *pflag.FlagSet) {
	flags.BoolVarP(&s.allNamespaces, "all-namespaces", "A", false,
		"select all namespaces, and the cluster-scoped objects")
}

func (l *eventLister) query(
	cmd *cobra.Command, args []string,
) (*history.Reader, history.Query, error) {
	selection, err := l.selection(cmd.Context(), args)
	if err != nil {
		return nil, history.Query{}, err
	}
	r, err := l.reader(cmd.Context())
	return r, history.Query{Selection: selection, Since: l.since.Moment}, err
}

// eventRow is the machine-readable form of an event.
type eventRow struct {
	Revision   int64        `json:"revision"`
	Time       time.Time    `json:"time,omitzero"`
	Change     history.Type `json:"change"`
	Resource   string       `json:"resource"`
	Namespace  string       `json:"namespace,omitempty"`
	Name       string       `json:"name"`
	Manager    string       `json:"manager,omitempty"`
	Fields     []string     `json:"fields,omitempty"`
	Dependents int          `json:"dependents,omitempty"`
	Unreadable string       `json:"unreadable,omitempty"`
}

func rowOf(e *history.Event) eventRow {
	row := eventRow{
		Revision: e.Revision, Time: e.Time.UTC(), Change: e.Type, Resource: e.Ref.Resource.String(),
		Namespace: e.Ref.Namespace, Name: e.Ref.Name, Manager: e.Manager,
	}
	for _, path := range e.Fields {
		row.Fields = append(row.Fields, path.String())
	}
	if e.Err != nil {
		row.Unreadable = e.Err.Error()
	}
	return row
}

// cellsOf returns the first columns of an event.
func cellsOf(e *history.Event, more ...string) []string {
	at := "<unknown>"
	if !e.Time.IsZero() {
		at = e.Time.Local().Format(time.RFC3339)
	}
	return append([]string{
		strconv.FormatInt(e.Revision, 10), at, cmp.Or(e.Ref.Namespace, "<none>"), e.Ref.Argument(),
	}, more...)
}

// print writes a list. The table has a heading and one line for each row.
func (l *eventLister) print(
	what string, rows []eventRow, table *terminal.Table, gaps []string,
) error {
	l.warn(gaps...)
	for _, row := range rows {
		if row.Unreadable != "" {
			l.warn(fmt.Sprintf("some objects are listed without details, such as %s/%s, because %s",
				row.Resource, row.Name, row.Unreadable))
			break
		}
	}
	if l.output != "" {
		return l.output.print(l.out, map[string]any{
			"items": append([]eventRow{}, rows...), "gaps": append([]string{}, gaps...),
		})
	}
	if len(rows) == 0 {
		fmt.Fprintf(l.errOut, "No %s found since %s. Use --since, -n or -A to search further.\n",
			what, l.since.Text)
		return nil
	}
	table.Print(l.out)
	return nil
}

func historyCommand(s *session) *cobra.Command {
	l := &eventLister{selector: selector{session: s}}
	var withNoise bool
	cmd := &cobra.Command{
		Use:   "history [TYPE [NAME...] | TYPE/NAME... | -f FILE]",
		Short: "List the changes of an object, a kind or a namespace",
		Long: `List the changes of an object, of a kind, or of a namespace with all its objects.

Status updates are omitted, and so are leases, events, endpoints and the pods of controllers unless
their type is requested. The manager is the tool that made the change. Kubernetes records none for a
deletion; the API server's audit log has that.`,
		Example: `  kubectl kvorum history deployment web -n shop
  kubectl kvorum history secrets -A --since 2d
  kubectl kvorum history -n shop`,
		RunE: func(cmd *cobra.Command, args []string) error {
			r, q, err := l.query(cmd, args)
			if err != nil {
				return err
			}
			q.Selection = withContents(q.Selection)
			q.WithNoise = withNoise
			q.Keep = func(e *history.Event) bool {
				isRequested := !q.Selection[q.Selection.Index(e.Ref)].Resource.Empty()
				isDerived := e.Err == nil && e.Object().IsRebuilt() && !isRequested
				e.Before, e.After = nil, nil
				return withNoise || (e.Type != history.StatusUpdated && !isDerived)
			}
			s.progress.Show("Reading the history")
			events, gaps, err := r.Events(cmd.Context(), q)
			if err != nil {
				return err
			}
			var rows []eventRow
			table := &terminal.Table{}
			table.Add("REVISION", "TIME", "NAMESPACE", "OBJECT", "CHANGE", "MANAGER", "FIELDS")
			for _, e := range events {
				rows = append(rows, rowOf(e))
				table.Add(cellsOf(e, string(e.Type), cmp.Or(e.Manager, "<unknown>"),
					fields.Summary(e.Fields))...)
			}
			return l.print("changes", rows, table, gaps.After(0))
		},
	}
	l.addFlags(cmd.Flags())
	l.addFileFlag(cmd.Flags())
	cmd.Flags().BoolVar(&withNoise, "all-changes", false,
		"include status updates, leases, events, endpoints and the pods of controllers")
	return cmd
}

// withContents extends each named Namespace to the objects in it.
func withContents(selection history.Selection) history.Selection {
	for i, pattern := range selection {
		if pattern.Resource == stored.Namespaces && pattern.Name != "" {
			selection[i] = stored.Ref{Namespace: pattern.Name}
		}
	}
	return selection
}

func deletedCommand(s *session) *cobra.Command {
	l := &eventLister{selector: selector{session: s}}
	cmd := &cobra.Command{
		Use:   "deleted [TYPE]",
		Short: "List what was deleted recently",
		Long: `List what was deleted recently. An object that was deleted with its owner, its namespace or its
CRD counts as a dependent, and returns with that.`,
		Example: `  kubectl kvorum deleted -A
  kubectl kvorum deleted secrets -n shop --since 2d`,
		RunE: func(cmd *cobra.Command, args []string) error {
			r, q, err := l.query(cmd, args)
			if err != nil {
				return err
			}
			s.progress.Show("Reading the history")
			deletions, gaps, err := r.Deletions(cmd.Context(), q)
			if err != nil {
				return err
			}
			var rows []eventRow
			table := &terminal.Table{}
			table.Add("REVISION", "TIME", "NAMESPACE", "OBJECT", "DEPENDENTS")
			for _, d := range deletions {
				row := rowOf(d.Event)
				row.Change, row.Dependents = history.Deleted, d.Dependents
				rows = append(rows, row)
				// With a type, the dependents are not read.
				count := "<unknown>"
				if len(args) == 0 {
					count = strconv.Itoa(d.Dependents)
				}
				table.Add(cellsOf(d.Event, count)...)
			}
			return l.print("deletions", rows, table, gaps.After(0))
		},
	}
	l.addFlags(cmd.Flags())
	return cmd
}
