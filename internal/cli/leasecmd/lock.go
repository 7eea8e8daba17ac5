package leasecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/session"
	"github.com/kvorum/kvorum/internal/cli/kvtext"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// defaultLockTTL is the lease TTL in seconds for locks and elections, as in etcdctl lock.
const defaultLockTTL = 10

// maxTTLSeconds is the longest TTL that fits in a time.Duration. It exceeds what a cluster grants.
const maxTTLSeconds = math.MaxInt64 / int64(time.Second)

// lockFlags holds the flags and state that lock and elect share.
type lockFlags struct {
	connect clientflags.Flags
	output  terminal.OutputFlag
	ttl     string
	wait    time.Duration
	errOut  io.Writer // receives notices while waiting; may be nil
	// hasCommand is set if a child process runs while the lock is held. The process needs time to
	// exit before another client can acquire the lock.
	hasCommand bool
}

func (f *lockFlags) add(cmd *cobra.Command) {
	f.connect.Add(cmd)
	f.output.Add(cmd)
	cmd.Flags().StringVar(&f.ttl, "ttl", fmt.Sprint(defaultLockTTL),
		"lease TTL, in seconds or as a duration such as 1m; ownership expires this long after "+
			"the last keep-alive")
	cmd.Flags().DurationVar(&f.wait, "wait", 0,
		"maximum time to wait for the lock or leadership (0: no limit)")
}

// acquire waits for the lock or election with the given name. The caller must close the session if
// it is not nil, even after an error.
func (f *lockFlags) acquire(
	ctx context.Context, c *client.Client, name, value string,
) (*session.Session, *session.Turn, error) {
	ttl, err := kvtext.ParseTTL(f.ttl)
	switch {
	case err != nil:
		return nil, nil, err
	case f.wait < 0:
		return nil, nil, usage.Errorf("invalid --wait %v: must not be negative", f.wait)
	}
	return acquire(ctx, c, acquireOptions{
		Name: name, Value: value, TTL: time.Duration(min(ttl, maxTTLSeconds)) * time.Second,
		RequestTimeout: f.connect.Timeout, Wait: f.wait, HasCommand: f.hasCommand, ErrOut: f.errOut,
	})
}

type lockCommand struct{ lockFlags }

// NewLockCommand returns "kvorum lock".
func NewLockCommand() *cobra.Command {
	c := &lockCommand{}
	cmd := &cobra.Command{
		Use:   "lock NAME [COMMAND [ARGUMENT...]]",
		Short: "Acquire a distributed lock, and optionally run a command while holding it",
		Long: `Acquire the lock NAME, print its key and fencing revision, and hold it until interrupted. With
COMMAND, run that command while holding the lock, release the lock when it exits, and exit with its
status. Put -- before a COMMAND that has flags of its own.

COMMAND receives the environment variables KVORUM_LOCK_KEY, KVORUM_LOCK_REV (the fencing revision)
and KVORUM_LOCK_LEASE. The first two are also set as ETCD_LOCK_KEY and ETCD_LOCK_REV. The fencing
revision is a fencing token: it increases with each new holder. The protected resource should
reject a token lower than the highest it has seen. Alternatively, write in a transaction that
compares the create revision of the lock key.

The lock is attached to a lease (--ttl). If the lease cannot be kept alive, the lock is lost and
the exit status is 1. In that case, COMMAND and its child processes receive SIGTERM when a quarter
of the TTL remains, and are killed before the lease expires and another client can acquire the
lock. On an interrupt, they receive SIGTERM and are killed if they are still running after 10 s;
only then is the lock released. Ctrl-Z also suspends COMMAND, which resumes only if the lock is
still held. If only this process is suspended, for example by SIGSTOP, COMMAND outlives the lock.

To break a lock, run "kvorum lease revoke" on the holder's lease, which terminates its COMMAND.
Deleting the lock key also lets the next client in, but a COMMAND continues, with a warning.

This supervision covers COMMAND's process group. A process that leaves the group (setsid, a daemon,
a job of an interactive shell) is neither terminated nor waited for. The same applies to background
processes that remain after COMMAND exits on its own.

Locks are compatible with "etcdctl lock". Do not nest names: the lock "a" waits for every key under
"a/", including the holders of the lock "a/b" (which does not wait for "a") and ordinary keys.`,
		Example: `  kvorum lock nightly-backup ./backup.sh
  kvorum lock jobs --wait 10s -- sh -c 'echo "the token is $KVORUM_LOCK_REV"'
  kvorum lock jobs -o json`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 || args[0] == "" {
				return usage.Errorf("lock requires NAME, optionally followed by COMMAND and its "+
					"arguments (see %s --help)", cmd.CommandPath())
			}
			return checkCommand(args[1:])
		},
		RunE: c.run,
	}
	c.add(cmd)
	return cmd
}

// checkCommand rejects a COMMAND that is empty, or a whole shell command line in quotes, so that
// the mistake is reported before the wait for the lock.
func checkCommand(command []string) error {
	if len(command) > 0 && command[0] == "" {
		return usage.Errorf("COMMAND is empty: specify the program to run")
	}
	if len(command) != 1 || !strings.Contains(command[0], " ") {
		return nil
	}
	if _, err := exec.LookPath(command[0]); err == nil {
		return nil
	}
	return usage.Errorf("program %q not found: to run a shell command line, use -- sh -c '%s'",
		command[0],
		strings.ReplaceAll(command[0], "'", `'\''`))
}

func (c *lockCommand) run(cmd *cobra.Command, args []string) error {
	conn, err := c.connect.Client()
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, stop := procgroup.NotifyHangup(cmd.Context())
	defer stop()
	cmd.SetContext(ctx)
	c.errOut = cmd.ErrOrStderr()
	return c.hold(cmd, conn, args[0], args[1:])
}

// hold acquires the lock, holds it while the command in args runs or until an interrupt, and
// releases it.
func (c *lockCommand) hold(
	cmd *cobra.Command, conn *client.Client, name string, args []string,
) error {
	ctx := cmd.Context()
	c.hasCommand = len(args) > 0
	s, t, err := c.acquire(ctx, conn, name, processIdentity())
	if s != nil {
		defer s.Close()
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("lock %s: interrupted before the lock was acquired",
			terminal.Quote([]byte(name)))
	case err != nil:
		return fmt.Errorf("lock %s: %w", terminal.Quote([]byte(name)), err)
	case len(args) > 0:
		err = runChild(cmd, s, t, args)
	default:
		if err = c.print(cmd.OutOrStdout(), s, t); err == nil {
			err = holdUntilLost(ctx, s, t)
		}
	}
	if s.Err() != nil || errors.Is(err, session.ErrDeleted) {
		return fmt.Errorf("lock %s: lock lost: %w", terminal.Quote([]byte(name)),
			cmp.Or(s.Err(), err))
	}
	return errors.Join(err, c.release(ctx, t))
}

// release releases the lock, even if ctx is canceled. If that fails, the lock expires with its
// lease.
func (c *lockCommand) release(ctx context.Context, t *session.Turn) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.connect.Timeout)
	defer cancel()
	if err := t.Leave(ctx); err != nil {
		return fmt.Errorf("failed to release the lock: %w", err)
	}
	return nil
}

// runChild runs the program in args, connected to the standard streams of cmd, while t is held.
func runChild(cmd *cobra.Command, s *session.Session, t *session.Turn, args []string) error {
	run := exec.Command(args[0], args[1:]...) //nolint:gosec // the user supplies the command
	run.Stdin = cmd.InOrStdin()
	run.Stdout, run.Stderr = terminal.Raw(cmd.OutOrStdout()), terminal.Raw(cmd.ErrOrStderr())
	// The watch notices a revoked lease at once. A deleted key does not stop the program, which may
	// have deleted the key itself to release the lock early.
	watching, stop := context.WithCancel(cmd.Context())
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer stop()
	watcher.Go(func() {
		if holdUntilLost(watching, s, t) != nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "kvorum: warning: the key %s was deleted; %s continues "+
				"without the lock\n", terminal.Quote(t.Key), args[0])
		}
	})
	return runUnderLock(cmd.Context(), s, t, run)
}

// Holder is the holder of a lock or the leader of an election in -o json output. A key or value
// that is not valid UTF-8 is in the corresponding _base64 field.
type Holder struct {
	jsonKey
	Value           *string `json:"value,omitempty"`
	ValueBase64     *string `json:"value_base64,omitempty"`
	FencingRevision int64   `json:"fencing_revision"`
	Lease           string  `json:"lease,omitempty"`
}

func (c *lockCommand) print(out io.Writer, s *session.Session, t *session.Turn) error {
	if c.output.JSON() {
		j := Holder{FencingRevision: t.Token, Lease: kvtext.LeaseID(s.Lease())}
		j.Key, j.KeyBase64 = terminal.JSONBytes(t.Key)
		return terminal.PrintJSON(out, j)
	}
	_, err := fmt.Fprintf(out, "locked %s, fencing revision %d\n", terminal.Quote(t.Key), t.Token)
	return err
}
