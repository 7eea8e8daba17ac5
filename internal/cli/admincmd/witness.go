package admincmd

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/statuscmd"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// witnessChangeTimeout is the default --timeout of a change, which tests the location first.
const witnessChangeTimeout = time.Minute

// NewWitnessCommand returns "kvorum witness" without the subcommands that take a location.
func NewWitnessCommand() *cobra.Command {
	cmd := cmdutil.NewParentCommand("witness",
		"Manage the witness that breaks ties between two or four members",
		`A witness is a small record in an S3-compatible bucket or a shared directory. With it, a cluster
of two members survives the loss of either, and a cluster of four the loss of any two. It stores no
keys and receives no traffic for ordinary writes. See docs/operations/witness.md.`,
		`  kvorum witness add /mnt/nas/kvorum
  kvorum witness status
  kvorum witness replace s3://bucket/kvorum
  kvorum witness remove`)
	status := &cmdutil.Simple{Do: showWitness}
	cmd.AddCommand(
		newWitnessChangeCommand(nil, memberspb.WitnessChangeRequest_REMOVE, "remove",
			"Remove the witness",
			`Remove the witness. A majority of the members must be running. A member's --witness flag does not
add it again. This requires the root role.`, "  kvorum witness remove"),
		status.Command("status", "Show each member's view of the witness",
			`Show whether each member can use the witness, and whether writes are on one disk only.

The exit status is 1 if the cluster has no witness, if a member is unreachable or cannot use the
witness, or if the witness is engaged.`,
			"  kvorum witness status\n  kvorum witness status -o json"))
	return cmd
}

// AddWitnessLocationCommands adds "add" and "replace" to the result of NewWitnessCommand. resolve
// validates a location, which needs the S3 client that only kvorum links.
func AddWitnessLocationCommands(cmd *cobra.Command, resolve func(string) (string, error)) {
	const location = `

LOCATION is a directory that all members mount, or s3://BUCKET/PREFIX with the parameters of
--archive. The members use their own credentials. The command tests that the location honors
conditional writes and that the members can access it. It requires the root role.`
	cmd.AddCommand(
		newWitnessChangeCommand(resolve, memberspb.WitnessChangeRequest_ADD, "add LOCATION",
			"Add a witness to a running cluster",
			"Add a witness to a cluster of two or four voting members."+location,
			"  kvorum witness add /mnt/nas/kvorum\n"+
				"  kvorum witness add 's3://bucket/kvorum?endpoint=https://s3.example.com'"),
		newWitnessChangeCommand(resolve, memberspb.WitnessChangeRequest_REPLACE, "replace LOCATION",
			"Move the witness, or replace a lost one",
			"Replace the witness with a new one, in the same location or another. The old witness "+
				"need not be\navailable."+location,
			"  kvorum witness replace s3://bucket/kvorum"),
	)
}

// jsonWitnessChange is the output of witness add, replace and remove with -o json.
type jsonWitnessChange struct {
	ID       string `json:"id,omitempty"`
	Location string `json:"location,omitempty"`
	Previous string `json:"previous_location,omitempty"`
}

func newWitnessChangeCommand(
	resolve func(string) (string, error), action memberspb.WitnessChangeRequest_Action,
	use, short, long, example string,
) *cobra.Command {
	req := &memberspb.WitnessChangeRequest{Action: action}
	c := &cmdutil.Simple{Do: func(
		_ *cmdutil.Simple, ctx context.Context, conn *client.Client, _ []string,
	) (*cmdutil.Result, error) {
		return changeWitness(ctx, conn, req)
	}}
	var names []string
	if action != memberspb.WitnessChangeRequest_REMOVE {
		names = []string{"LOCATION"}
	}
	cmd := c.Command(use, short, long, example, names...)
	c.Connect.Timeout = witnessChangeTimeout
	cmd.Flags().Lookup("timeout").DefValue = witnessChangeTimeout.String()
	cmd.PreRunE = func(_ *cobra.Command, args []string) (err error) {
		if len(args) == 0 {
			return nil
		}
		if req.Location, err = resolve(args[0]); err != nil {
			return usage.Errorf("LOCATION: %v", err)
		}
		return nil
	}
	return cmd
}

func changeWitness(
	ctx context.Context, conn *client.Client, req *memberspb.WitnessChangeRequest,
) (*cmdutil.Result, error) {
	resp, err := conn.WitnessChange(ctx, req)
	if err != nil {
		return nil, fmt.Errorf("witness: %w", err)
	}
	out := jsonWitnessChange{Location: req.Location}
	lines := []string{"removed the witness"}
	if resp.Id != 0 {
		out.ID = memberops.ID(resp.Id)
		lines = []string{fmt.Sprintf("added witness %s at %s", out.ID, out.Location)}
	}
	if req.Action != memberspb.WitnessChangeRequest_ADD {
		out.Previous = resp.PreviousLocation
		lines = append(lines, fmt.Sprintf("the previous record at %s is no longer used",
			out.Previous))
	}
	return &cmdutil.Result{Object: out, Lines: lines}, nil
}

// jsonWitnessStatus is the output of witness status -o json. Witness is null if there is none.
type jsonWitnessStatus struct {
	Witness *memberspb.Witness            `json:"witness"`
	Members map[string]*memberspb.Witness `json:"members"`
}

func showWitness(
	c *cmdutil.Simple, ctx context.Context, _ *client.Client, _ []string,
) (*cmdutil.Result, error) {
	checker, err := statuscmd.NewChecker(&c.Connect)
	if err != nil {
		return nil, err
	}
	r, err := checker.Check(ctx)
	if err != nil {
		return nil, fmt.Errorf("witness status: %w", err)
	}
	out := jsonWitnessStatus{r.Facts.Root.Witness(), map[string]*memberspb.Witness{}}
	res := &cmdutil.Result{Object: out, Lines: r.WitnessLines(), Failed: true}
	if out.Witness == nil {
		res.Lines = []string{`no reachable member reports a witness: add one with ` +
			`"kvorum witness add LOCATION"`}
		return res, nil
	}
	res.Failed = out.Witness.ID == "" || r.Own().Texts(health.WitnessProblems) != nil
	res.Table.Add("MEMBER", "ROLE", "WITNESS", "ENGAGED", "ONE DISK", "LAST CONTACT", "LOCATION")
	for _, row := range r.Rows {
		w, name := row.Witness, memberops.Name(row.Name)
		out.Members[row.ID] = w
		if w == nil {
			res.Table.Add(name, row.Role, "-", "-", "-", "-", "-")
			res.Failed = true // its access to the witness is unknown
			continue
		}
		contact := "-"
		if !w.LastContact.IsZero() {
			contact = max(0, time.Since(w.LastContact)).Round(time.Second).String() + " ago"
		}
		res.Table.Add(name, row.Role, w.State, strconv.FormatBool(w.Engaged),
			strconv.FormatBool(w.SingleCopy), contact, w.Location)
	}
	return res, nil
}
