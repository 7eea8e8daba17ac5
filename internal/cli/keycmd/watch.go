package keycmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/kvtext"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/internal/util/wait"
)

type watchCommand struct {
	connect clientflags.Flags
	output  terminal.OutputFlag
	keys    kvtext.Range
	rev     int64
	limit   int64
	prevKV  bool
}

// NewWatchCommand returns "kvorum watch".
func NewWatchCommand() *cobra.Command {
	c := &watchCommand{}
	cmd := &cobra.Command{
		Use:   "watch KEY",
		Short: "Watch a key or a range of keys for changes",
		Long: `Print every change to a key, or to a range of keys with --prefix, --from-key or --range-end. The
watch starts with the next change or at --rev, and runs until it is interrupted or reaches --limit.

Each change is one line of tab-separated fields: "put", key and value, or "delete" and key. With
--prev-kv, the previous value follows if the key existed. Keys and values that are not printable
text appear as quoted Go strings. With -o json, each change is one JSON object per line, and a key
or value that is not valid UTF-8 appears in key_base64 or value_base64 instead of key or value.

If the connection to the member is lost, the watch resumes on another of the --endpoints without
skipping or repeating a change, and prints a notice to standard error.

The exit status is 1 if the next revision has been compacted, or if the watch detects that the
cluster was restored or replaced.`,
		Example: `  kvorum watch greeting
  kvorum watch --prefix users/ -o json
  kvorum watch --prefix "" --rev 1 --limit 10`,
		Annotations: cmdutil.Traits(cmdutil.EmptyArguments),
		Args:        cmdutil.KeyOrAll,
		RunE:        c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	c.keys.Add(cmd.Flags())
	cmd.Flags().Int64Var(&c.rev, "rev", 0,
		"revision to start watching from (0: the next change)")
	cmd.Flags().Int64Var(&c.limit, "limit", 0, "exit after this many changes (0: no limit)")
	cmd.Flags().BoolVar(&c.prevKV, "prev-kv", false, "also print the previous value")
	cmdutil.InsteadOfFlag(cmd, "from",
		"use --rev N to start at revision N, or --from-key to watch all keys from KEY on")
	return cmd
}

func (c *watchCommand) request(key string) (*pb.WatchCreateRequest, error) {
	start, end, err := c.keys.Bounds(key)
	switch {
	case err != nil:
		return nil, err
	case c.rev < 0:
		return nil, usage.Errorf("invalid --rev %d: must not be negative", c.rev)
	case c.limit < 0:
		return nil, usage.Errorf("invalid --limit %d: must not be negative", c.limit)
	}
	return &pb.WatchCreateRequest{
		Key: start, RangeEnd: end, StartRevision: c.rev, PrevKv: c.prevKV,
	}, nil
}

// errLimit stops the watch when --limit is reached.
var errLimit = errors.New("limit reached")

func (c *watchCommand) run(cmd *cobra.Command, args []string) error {
	key, err := c.keys.Read(strings.Join(args, "")) // KEY is optional with --prefix
	if err != nil {
		return err
	}
	req, err := c.request(key)
	if err != nil {
		return err
	}
	conn, err := c.connect.Client()
	if err != nil {
		return err
	}
	defer conn.Close()
	printed, progress := int64(0), terminal.NewProgress(cmd.ErrOrStderr())
	defer progress.End()
	stopProbe := func() {}
	defer func() { stopProbe() }()
	err = conn.Watch(cmd.Context(), client.Watch{
		Request:       req,
		AnswerTimeout: c.connect.Timeout,
		Tell: func(resp *pb.WatchResponse) error {
			progress.End()
			for _, e := range resp.Events {
				if err := c.print(cmd.OutOrStdout(), e); err != nil {
					return fmt.Errorf("failed to print the event: %w", err)
				}
				if printed++; printed == c.limit {
					return errLimit
				}
			}
			return nil
		},
		Created: func(header *pb.ResponseHeader) error {
			stopProbe()
			if now := header.GetRevision(); printed == 0 && c.rev > now+1 {
				progname.Fprintf(cmd.ErrOrStderr(), "kvorum: waiting for revision %d: the member "+
					"is at revision %d; if the cluster was restored from a backup, read the keys "+
					"again and watch without --rev\n", c.rev, now)
			}
			return nil
		},
		Passing: progress.History,
		Lost: func(err error, next int64) {
			progress.End()
			progname.Fprintf(cmd.ErrOrStderr(),
				"kvorum: %s: resuming the watch on the next member from revision %d\n",
				textutil.OneLine(err.Error()), next)
			stopProbe = reportRejection(cmd.Context(), conn, cmd.ErrOrStderr())
		},
	})
	if compacted := (*client.CompactedError)(nil); errors.As(err, &compacted) {
		return fmt.Errorf("watch %s: %w: read the keys again, then watch with --rev %d or later",
			terminal.Quote([]byte(key)), err, compacted.Revision)
	}
	if errors.Is(err, client.ErrRolledBack) {
		return fmt.Errorf("watch %s: %w: read the keys again and start a new watch",
			terminal.Quote([]byte(key)), err)
	}
	if errors.Is(err, errLimit) || cmd.Context().Err() != nil {
		return nil // stopped by --limit or an interrupt
	}
	return fmt.Errorf("watch %s: %w", terminal.Quote([]byte(key)), err)
}

// probeInterval is the pause before each request of reportRejection.
const probeInterval = time.Second

// reportRejection prints a notice if certificates keep a lost watch from resuming, which
// client.Watch does not report. The watch continues to retry, because a member that is down or a
// renewed certificate can still end the failure. Nothing is printed after stop has returned.
func reportRejection(ctx context.Context, conn *client.Client, out io.Writer) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var probing sync.WaitGroup
	probing.Go(func() {
		for wait.For(ctx, probeInterval) {
			request, done := context.WithTimeout(ctx, client.DefaultAnswerTimeout)
			_, err := conn.MemberList(request, false)
			done()
			if cause := certificateCause(err); cause != nil {
				progname.Fprintf(out, "kvorum: cannot resume the watch: %v: check whether a "+
					"certificate has expired or was revoked; retrying\n", cause)
				return
			}
		}
	})
	return func() {
		cancel()
		probing.Wait()
	}
}

// certificateCause returns the failure of a certificate, if no member can be reached.
func certificateCause(err error) error {
	unreachable, found := errors.AsType[*client.UnreachableError](err)
	if !found {
		return nil
	}
	for _, cause := range unreachable.Causes {
		if tlsconfig.IsCertificateError(cause.Err) {
			return &client.UnreachableError{Causes: []client.Cause{cause}}
		}
	}
	return nil
}

func (c *watchCommand) print(out io.Writer, e *mvccpb.Event) error {
	if c.output.JSON() {
		return terminal.PrintJSON(out, kvtext.EventJSON(e))
	}
	words := []string{kvtext.EventType(e), terminal.Quote(e.Kv.Key)}
	if e.Type == mvccpb.Event_PUT {
		words = append(words, terminal.Quote(e.Kv.Value))
	}
	if e.PrevKv != nil {
		words = append(words, terminal.Quote(e.PrevKv.Value))
	}
	_, err := io.WriteString(out, strings.Join(words, "\t")+"\n")
	return err
}
