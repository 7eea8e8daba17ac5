package statuscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/clusterops"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// statusInterval is the delay between two checks with --wait.
const statusInterval = 500 * time.Millisecond

type statusCommand struct {
	connect clientflags.Flags
	output  terminal.OutputFlag
	canStop string
	wait    bool
	bundle  string

	rootOnly bool
}

// NewStatusCommand returns "kvorum status".
func NewStatusCommand() *cobra.Command {
	c := &statusCommand{}
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the health and status of all members",
		Long: `Query the endpoints and every member of their cluster, and report what needs attention.

  KVORUM    Kvorum version of the member
  ETCD API  etcd API version that the member reports to clients
  DB SIZE   logical database size, to which the quota applies
  IN USE    part of DB SIZE that is in use (all of it on Kvorum members)
  LAG       number of entries by which the member's applied index trails the highest one

Each problem is a finding with a code, a severity and a remedy; docs/reference/health.md lists them.
Standard error groups the findings by cause, and the JSON output lists all. The exit status is 0 if
there are at most warnings: the cluster and each of its logical clusters then have all their
copies, and their backups and the witness work. A tenant's full quota is only a warning.

With --can-stop, the exit status is 0 if the cluster and each logical cluster would keep a quorum
without the member's machine, and the member passes its startup checks with the configuration that
is on its disk now. Stop one machine at a time: the result is not a reservation.

With --bundle, the exit status is 0 if the file was saved.`,
		Example: `  kvorum status
  kvorum status --endpoints 127.0.0.1:22379 -o json
  kvorum status --can-stop node2 --wait --timeout 10m
  kvorum status --bundle kvorum-bundle.json`,
		Args: cmdutil.ExactArgs(),
		RunE: c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	cmd.Flags().Func("can-stop",
		"check whether the member with this `NAME` or ID can be stopped safely", c.setCanStop)
	cmd.Flags().BoolVar(&c.wait, "wait", false,
		"repeat the check until it succeeds; --timeout, if specified, limits the total time")
	cmd.Flags().BoolVar(&c.rootOnly, "root-only", false,
		"ignore the findings of logical clusters in the exit status; no effect on --can-stop")
	cmd.Flags().StringVar(&c.bundle, "bundle", "",
		"save findings, versions, configuration, metrics and recent events to a JSON `FILE` for a "+
			"bug report; it contains no keys, values or credentials")
	flagcheck.MarkPath(cmd.Flags(), "bundle")
	return cmd
}

func (c *statusCommand) setCanStop(name string) error {
	switch {
	case name == "": // an unset variable in a script
		return errors.New("the name is empty: specify a member")
	case c.canStop != "":
		return errors.New("check and stop one machine at a time")
	}
	c.canStop = name
	return nil
}

// NewChecker returns a checker for the cluster that the flags select. It fails if they are invalid,
// and may prompt for a password.
func NewChecker(connect *clientflags.Flags) (memberops.Checker, error) {
	conn, err := connect.Client() // validates the flags, and prompts for a password only once
	if err != nil {
		return memberops.Checker{}, err
	}
	defer conn.Close()
	web, err := connect.HTTP()
	return memberops.Checker{
		Open: connect.ClientOf, Endpoints: connect.List(), Timeout: connect.Timeout,
		Probe: web.Probe, Flags: connect.Given(), InitDir: clientflags.InitDir(),
	}, err
}

// statusOutcome is the result of one check.
type statusOutcome struct {
	*memberops.Assessment
	stop stopDecision
	// problem is the main reason for a failure, or "" on success.
	problem string
}

func (c *statusCommand) run(cmd *cobra.Command, _ []string) error {
	if c.bundle != "" && (c.wait || c.canStop != "") {
		return usage.Errorf("--bundle cannot be combined with --can-stop or --wait")
	}
	checker, err := NewChecker(&c.connect)
	if err != nil {
		return err
	}
	checker.Bundle, checker.Stop = c.bundle != "", c.canStop
	o, err := c.repeat(cmd, checker)
	if err != nil {
		return err
	}
	switch out := cmd.OutOrStdout(); {
	case c.canStop != "" && c.output.JSON():
		err = terminal.PrintJSON(out, o.stop)
	case c.canStop != "":
		o.stop.print(out)
	case c.output.JSON():
		err = terminal.PrintJSON(out, o.Rows)
	default:
		printStatus(out, o.Assessment)
		PrintFindings(cmd.ErrOrStderr(), o.Findings)
	}
	switch {
	case err == nil && checker.Bundle:
		return saveBundle(cmd.ErrOrStderr(), c.bundle, o.Assessment)
	case err == nil && o.problem != "":
		return cmdutil.ReportedError{}
	}
	return err
}

// repeat checks once or, with --wait, until the check succeeds. It returns the last outcome.
func (c *statusCommand) repeat(
	cmd *cobra.Command, checker memberops.Checker,
) (statusOutcome, error) {
	waiting := cmd.Context()
	if c.wait && cmd.Flags().Changed("timeout") {
		var cancel context.CancelFunc
		waiting, cancel = context.WithTimeout(waiting, checker.Timeout)
		defer cancel()
		checker.Timeout = min(checker.Timeout, clientflags.DefaultTimeout)
	}
	for shown := ""; ; {
		o, err := c.check(cmd.Context(), checker)
		if cmd.Context().Err() != nil { // the canceled requests would look like failures
			return o, errors.New("status: interrupted")
		}
		if !c.wait || o.problem == "" {
			return o, err
		}
		if o.problem != shown {
			shown = o.problem
			fmt.Fprintln(cmd.ErrOrStderr(), "waiting: "+textutil.OneLine(shown))
		}
		if !wait.For(waiting, statusInterval) {
			return o, err
		}
	}
}

// check returns an error without a problem if waiting cannot help.
func (c *statusCommand) check(
	ctx context.Context, checker memberops.Checker,
) (o statusOutcome, err error) {
	if o.Assessment, err = checker.Check(ctx); err != nil {
		if !memberops.IsDenied(err) {
			o.problem = err.Error()
		}
		return o, fmt.Errorf("status: %w", err)
	}
	if c.canStop == "" {
		counts := func(f health.Finding) bool { return !c.rootOnly || f.Cluster == "" }
		if counted := o.Findings.Where(counts); !counted.Healthy() {
			o.problem = counted[0].String()
		}
	} else if o.stop, err = decideStop(o.Assessment, checker); err == nil && !o.stop.CanStop {
		first := o.stop.Obstacles[0]
		if o.problem = first.String(); len(first.Findings) > 0 {
			o.problem += " (" + first.Findings[0].Message + ")"
		}
	}
	return o, err
}

// PrintFindings prints each cause once. A consequence gets its own remedy only if it is critical,
// in case that the cause cannot be removed.
func PrintFindings(out io.Writer, all health.Findings) {
	for _, g := range all.Group() {
		printMessages(out, "", g)
		printRemedies(out, "  ", g.Findings)
		for _, c := range g.Consequences {
			if printMessages(out, "  causes ", c); c.Severity == health.Critical {
				printRemedies(out, "    ", c.Findings)
			}
		}
	}
}

func printMessages(out io.Writer, prefix string, g health.Group) {
	for i, f := range g.Findings {
		text := textutil.OneLine(f.String())
		if i == len(g.Findings)-1 && g.More != "" {
			text += " (" + g.More + ")"
		}
		fmt.Fprintf(out, "%s%s %s: %s\n", prefix, f.Severity, f.Code, text)
	}
}

func printRemedies(out io.Writer, indent string, all health.Findings) {
	printed := make(map[string]bool)
	printOnce := func(line string) {
		if !printed[line] {
			printed[line] = true
			fmt.Fprintln(out, indent+line)
		}
	}
	for _, f := range all {
		printOnce("remedy: " + progname.AdaptRemedy(f.Remedy))
		switch {
		case f.Commands == nil:
		case f.Commands[0].Machine == "":
			printOnce("run: " + progname.AdaptLine(f.Command))
		default: // a member's machine has kvorum
			printOnce("run on " + f.Commands[0].Machine + ": " + f.Command)
		}
	}
}

func printStatus(out io.Writer, r *memberops.Assessment) {
	rows := r.Rows
	var t terminal.Table
	t.Add("ENDPOINT", "ID", "NAME", "KVORUM", "ETCD API", "ROLE", "TERM", "INDEX", "APPLIED",
		"DB SIZE", "IN USE", "LAG", "ERRORS")
	for _, row := range rows {
		endpoint := cmp.Or(row.Endpoint, "-")
		if row.Role == "unknown" {
			id, name := row.ID, memberops.Name(row.Name)
			if id == "" { // only its endpoint is known
				id, name = "-", "-"
			}
			t.Add(endpoint, id, name, "-", "-", row.Role, "-", "-", "-", "-", "-", "-",
				formatErrors(row))
			continue
		}
		t.Add(endpoint, row.ID, memberops.Name(row.Name), cmp.Or(row.Kvorum, "-"), row.Version,
			row.Role, cmdutil.Number(row.Term), cmdutil.Number(row.Index),
			cmdutil.Number(row.Applied),
			terminal.Size(row.DBSizeBytes), terminal.Size(row.InUseBytes), cmdutil.Number(row.Lag),
			formatErrors(row))
	}
	t.Print(out)
	lines := slices.Concat(
		// The feature level cannot rise during a migration.
		[]string{cmp.Or(memberops.MigrationLine(rows), memberops.FeatureLine(rows))},
		r.WitnessLines(), memberops.SnapshotTransferLines(rows),
		[]string{
			memberops.QuotaLine(rows), r.AuditLine(), r.ArchiveLine(time.Now()),
			r.ScrubLine(time.Now()), clusterops.Summary(r.Facts.Logical),
		})
	for _, line := range lines {
		if line != "" {
			fmt.Fprintln(out, line)
		}
	}
}

// formatErrors joins the errors of a member, with member IDs in alarms formatted as in kvorum alarm
// list.
func formatErrors(row memberops.Status) string {
	var out []string
	for _, text := range row.Errors {
		var id uint64
		var alarm string
		if _, err := fmt.Sscanf(text, "memberID:%d alarm:%s", &id, &alarm); err == nil {
			text = "alarm " + alarm + " " + memberops.ID(id)
		}
		out = append(out, text)
	}
	return strings.Join(out, "; ")
}
