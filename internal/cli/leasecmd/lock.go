package leasecmd

import (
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
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/session"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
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
	// nonblock and conflictStatus are flock's -n and -E.
	nonblock       bool
	conflictStatus uint8
	// argsBeforeFlag is the number of arguments that precede the last of those two flags.
	argsBeforeFlag int
	errOut         io.Writer // receives notices while waiting; may be nil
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
		"maximum time to wait for the current holder or leader (0: no limit)")
	flags := cmd.Flags()
	flags.BoolVarP(&f.nonblock, "nonblock", "n", false,
		"give up at once if there is another holder or leader")
	flags.Uint8VarP(&f.conflictStatus, "conflict-exit-code", "E", cmdutil.ExitFailure,
		"exit `status` after giving up or skipping COMMAND; 0 also omits the message")
	for _, name := range []string{"nonblock", "conflict-exit-code"} {
		flag := flags.Lookup(name)
		flag.Value = observedValue{flag.Value, func() { f.argsBeforeFlag = flags.NArg() }}
	}
}

// observedValue is a flag value that calls parsed whenever the flag occurs.
type observedValue struct {
	pflag.Value
	parsed func()
}

func (v observedValue) Set(text string) error {
	v.parsed()
	return v.Value.Set(text)
}

// check validates the flags, and the COMMAND that starts at args[start].
func (f *lockFlags) check(args []string, start int) error {
	switch {
	case f.wait < 0:
		return usage.Errorf("invalid --wait %v: must not be negative", f.wait)
	case f.wait > 0 && f.nonblock:
		return usage.Errorf("--nonblock and --wait contradict each other: specify only one of them")
	case f.argsBeforeFlag > start:
		// Taking the -n of "rsync -n" for our own would turn a dry run into a real one.
		return usage.Errorf("-n or -E follows COMMAND: put the flags of kvorum first, and -- "+
			"before %s", args[start])
	}
	return checkCommand(args[min(start, len(args)):])
}

// giveUp applies --conflict-exit-code to an error that occurred before COMMAND was started.
func (f *lockFlags) giveUp(err error) error {
	switch {
	case !errors.Is(err, errLockHeld) && !errors.Is(err, errAlreadyRun):
		return err
	case f.conflictStatus == 0:
		return nil // cron would mail any message
	}
	return cmdutil.StatusError{Err: err, Status: int(f.conflictStatus)}
}

// acquire waits for the lock or election with the given name. The caller must close the session if
// it is not nil, even after an error.
func (f *lockFlags) acquire(
	ctx context.Context, c *client.Client, name, value string,
) (*session.Session, *session.Turn, error) {
	ttl, err := kvtext.ParseTTL(f.ttl)
	if err != nil {
		return nil, nil, err
	}
	return acquire(ctx, c, acquireOptions{
		Name: name, Value: value, TTL: time.Duration(min(ttl, maxTTLSeconds)) * time.Second,
		RequestTimeout: f.connect.Timeout, Wait: f.wait, Nonblock: f.nonblock,
		HasCommand: f.hasCommand, ErrOut: f.errOut,
	})
}

type lockCommand struct {
	lockFlags
	oncePer time.Duration
}

// NewLockCommand returns "kvorum lock".
func NewLockCommand() *cobra.Command {
	c := &lockCommand{}
	cmd := &cobra.Command{
		Use:   "lock NAME [COMMAND [ARGUMENT...]]",
		Short: "Acquire a distributed lock, and optionally run a command while holding it",
		Long: `Acquire the lock NAME, print its key and fencing revision, and hold it until interrupted. With
COMMAND, run that command while holding the lock, release the lock when it exits, and exit with its
status. Put -- before a COMMAND that has flags of its own.

With --nonblock or --wait, give up if another client holds the lock or is ahead in the queue. The
exit status is then 1, or that of --conflict-exit-code, which distinguishes it from a failure of
COMMAND. If an ordinary key blocks the lock, the status is always 1. A free lock is acquired however
short --wait is; --timeout limits each request.

With --once-per, skip COMMAND, with the same exit status, if any machine has already started it in
the current period. A period begins with a start, whether or not COMMAND succeeds. The next start
may be early by a tenth of the period; its period then begins when the previous one ends. The key
NAME#period records the period: delete it to allow another run. Without --wait, --once-per implies
--nonblock.

COMMAND receives the environment variables KVORUM_LOCK_KEY, KVORUM_LOCK_REV (the fencing revision)
and KVORUM_LOCK_LEASE. The first two are also set as ETCD_LOCK_KEY and ETCD_LOCK_REV. The fencing
revision is a fencing token: it increases with each new holder. The protected resource should
reject a token lower than the highest it has seen. Alternatively, write in a transaction that
compares the create revision of the lock key.

The lock is attached to a lease (--ttl). If the lease cannot be kept alive, COMMAND and its child
processes receive SIGTERM when a quarter of the TTL remains, and are killed before another client
can acquire the lock. On an interrupt, they receive SIGTERM and are killed after 10 s; only then is
the lock released. Ctrl-Z also suspends COMMAND, which resumes only if the lock is still held. If
only this process is suspended, for example by SIGSTOP, COMMAND outlives the lock.

To break a lock, revoke the holder's lease or delete its key. The next client acquires the lock at
once. The holder's COMMAND receives SIGTERM and is killed after 1 s, and the exit status is 1.

This supervision covers COMMAND's process group. A process that leaves the group (setsid, a daemon,
a job of an interactive shell) is neither terminated nor waited for. The same applies to background
processes that remain after COMMAND exits on its own.

Locks are compatible with "etcdctl lock". Do not nest names: the lock "a" waits for every key under
"a/", including the holders of the lock "a/b" (which does not wait for "a") and ordinary keys.`,
		Example: `  kvorum lock nightly-backup ./backup.sh
  kvorum lock reindex -n -E 75 -- ./reindex.sh
  kvorum lock report --once-per 1d -E 0 -- ./send-report.sh
  kvorum lock jobs --wait 10s -- sh -c 'echo "the token is $KVORUM_LOCK_REV"'
  kvorum lock jobs -o json`,
		Annotations: cmdutil.Traits(cmdutil.RunsProgram, cmdutil.StopsItself),
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 || args[0] == "" {
				return usage.Errorf("lock requires NAME, optionally followed by COMMAND and its "+
					"arguments (see %s --help)", cmd.CommandPath())
			}
			if err := c.check(args, 1); err != nil || !cmd.Flags().Changed("once-per") {
				return err
			}
			return checkPeriod(c.oncePer, args[1:])
		},
		RunE: c.run,
	}
	c.add(cmd)
	cmd.Flags().Var((*cmdutil.LongDuration)(&c.oncePer), "once-per",
		"start COMMAND at most once per `period`, such as 1h or 1d, across all machines; "+
			"at least 10s")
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
	notAcquired := func(err error) error {
		if ctx.Err() != nil {
			err = errors.New("interrupted before the lock was acquired")
		}
		return c.giveUp(fmt.Errorf("lock %s: %w", terminal.Quote([]byte(name)), err))
	}
	once := newPeriod(conn, name, c.oncePer, c.connect.Timeout)
	if c.oncePer > 0 {
		// A caller that is too early must not hold the lock when a punctual one arrives.
		if _, err := once.check(ctx); err != nil {
			return notAcquired(err)
		}
		c.nonblock = c.wait == 0
	}
	c.hasCommand = len(args) > 0
	s, t, err := c.acquire(ctx, conn, name, processIdentity())
	closeSession := sync.OnceFunc(func() { _ = s.Close() }) // a second call waits for the first
	if s != nil {
		defer closeSession()
	}
	if err == nil && c.oncePer > 0 {
		err = once.begin(ctx, t)
	}
	if err != nil {
		return notAcquired(err)
	}
	lost, err := whileHeld(ctx, s, t, func(held context.Context) error {
		if len(args) > 0 {
			return runUnderLock(held, cmd, s, t, args)
		}
		if err := c.print(cmd.OutOrStdout(), s, t); err != nil {
			return err
		}
		<-held.Done()
		return nil
	})
	if errors.As(err, new(procgroup.StartError)) {
		err = errors.Join(err, once.cancel(ctx))
	}
	if lost != nil {
		return fmt.Errorf("lock %s: lock lost: %w", terminal.Quote([]byte(name)), lost)
	}
	// Both requests share a round trip. The revocation alone would not do: it is not retried, and
	// it is denied if COMMAND has attached a key to the lease that this user may not delete.
	go closeSession()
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
