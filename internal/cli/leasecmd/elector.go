package leasecmd

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/client/fence"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/leasecmd/elector"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

type electorCommand struct {
	connect clientflags.Flags
	elector.Flags
}

// NewElectorCommand returns "kvorum elector" and its subcommands.
func NewElectorCommand() *cobra.Command {
	c := &electorCommand{}
	cmd := &cobra.Command{
		Use:   "elector --election NAME [-- COMMAND [ARGUMENT...]]",
		Short: "Run leader election for the instances of an application",
		Long: `Elect one leader among the instances of an application. Run the elector next to each instance, as a
sidecar or as a wrapper. With --http, every elector reports the current leader:

  /leader   status 200 on the leader and 503 elsewhere, for probes and load balancers
  /events   a stream of server-sent events: the current leader, then each change as it happens
  others    {"name":"ID"}; the name is empty while there is no leader

An elector reports its own --id only while it leads. If another instance with the same ID leads,
the name is empty.

Every response carries the fencing token in the Kvorum-Fencing-Token header. The token increases
with each new leader. A resource that only the leader may modify should reject a token lower than
the highest it has seen; "kvorum elector guard" does this for scripts.

COMMAND, if given, runs only while this instance is the leader, and receives the token in the
environment variable KVORUM_ELECTOR_TOKEN. It is sent SIGTERM when leadership must be given up, and
is killed before another instance can become leader. If COMMAND exits, the elector exits with the
same status.

The election is stored in the Kvorum or etcd cluster at --endpoints. With --use-cluster-credentials
or --kubeconfig, it is stored in Kubernetes instead, by the separate program kvorum-elector, which
accepts the same flags.`,
		Example: `  kvorum elector --election reports --http 127.0.0.1:4040
  kvorum elector --election reports -- ./make-reports
  kvorum elector --election web --health http://127.0.0.1:8080/healthz --http 127.0.0.1:4040
  curl http://127.0.0.1:4040/`,
		Annotations: cmdutil.Traits(cmdutil.RunsProgram, cmdutil.StopsItself),
		Args:        cobra.ArbitraryArgs,
		RunE:        c.run,
	}
	c.connect.Add(cmd)
	c.Add(cmd.Flags())
	cmd.AddCommand(newElectorGuardCommand())
	return cmd
}

func (c *electorCommand) run(cmd *cobra.Command, args []string) error {
	std := elector.Streams{
		In: cmd.InOrStdin(), Out: terminal.Raw(cmd.OutOrStdout()),
		Err: terminal.Raw(cmd.ErrOrStderr()),
	}
	if c.InKubernetes() {
		typed := os.Args[len(strings.Fields(cmd.CommandPath())):]
		return elector.RunInKubernetes(cmd.Context(), typed, std)
	}
	if err := c.Check(); err != nil {
		return err
	}
	conn, err := c.connect.Client()
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, stop := procgroup.NotifyHangup(cmd.Context())
	defer stop()
	return c.Run(ctx, elector.Cluster{
		Client: conn, Name: "elector/" + c.Namespace + "/" + c.Election, TTL: c.TTL,
		RequestTimeout: c.connect.Timeout,
	}, args, std)
}

func newElectorGuardCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "guard FILE TOKEN [-- COMMAND [ARGUMENT...]]",
		Short: "Reject operations that carry a stale fencing token",
		Long: `Accept the fencing TOKEN unless FILE records a higher one, and record it in FILE. Use one
FILE for each protected resource; it is created if necessary. A stale token results in
exit status 1.

With a COMMAND, run it while FILE is locked, and exit with its status. If the guard is
interrupted or killed, COMMAND and its process group are terminated before FILE is
unlocked.`,
		Example: `  kvorum elector guard /var/lib/reports.token "$KVORUM_ELECTOR_TOKEN"
  kvorum elector guard /var/lib/reports.token "$KVORUM_ELECTOR_TOKEN" -- ./write-report`,
		Annotations: cmdutil.Traits(cmdutil.RunsProgram, cmdutil.PathArgument),
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) < 2 || args[0] == "" {
				return usage.Errorf("guard requires FILE and TOKEN, got %q", args)
			}
			return nil
		},
		RunE: runElectorGuard,
	}
}

func runElectorGuard(cmd *cobra.Command, args []string) error {
	token, err := strconv.ParseInt(args[1], 10, 64)
	if err != nil {
		return usage.Errorf("invalid fencing token %q: "+
			"expected an integer, such as the value of KVORUM_ELECTOR_TOKEN", args[1])
	}
	guard, err := fence.Lock(args[0], token)
	if errors.Is(err, fence.ErrOld) {
		return fmt.Errorf("guard: %w; if the cluster was restored without a higher "+
			"revision, stop all previous leaders and then delete %s", err, args[0])
	}
	if err != nil {
		return fmt.Errorf("guard: %w", err)
	}
	defer guard.Unlock()
	if len(args) == 2 {
		return nil
	}
	ctx, stop := procgroup.NotifyHangup(cmd.Context())
	defer stop()
	run := exec.Command(args[2], args[3:]...) //nolint:gosec // the user supplies the command
	run.Stdin = cmd.InOrStdin()
	run.Stdout, run.Stderr = terminal.Raw(cmd.OutOrStdout()), terminal.Raw(cmd.ErrOrStderr())
	// If this process is killed, kill the child without a grace period: an elector that runs this
	// command kills it just before another instance takes over.
	err = procgroup.Run(ctx, run, procgroup.Limits{Lock: guard.OSFile()})
	if err == nil || errors.As(err, new(procgroup.ExitError)) {
		return err
	}
	return fmt.Errorf("guard: %w", err)
}
