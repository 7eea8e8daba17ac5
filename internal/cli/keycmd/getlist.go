package keycmd

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/kvtext"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/ops/subtree"
)

// firstListKeys is the number of keys that get reads with its first request. The size of their
// values is unknown, so it also bounds the memory of the response.
const firstListKeys = 64

// getList prints a range in ascending key order while it arrives.
type getList struct {
	command *getCommand
	list    kvtext.List // nil until the output has started
}

func (l *getList) hasStarted() bool { return l.list != nil }

// read either returns the whole result of req, or prints it and returns its first page. That
// page has the revision and the count, which precede the keys in JSON. A stream at that revision
// has the other keys.
func (l *getList) read(cmd *cobra.Command, req *pb.RangeRequest) (*pb.RangeResponse, error) {
	kv, err := openSubtreeClient(&l.command.connect, cmd.ErrOrStderr())
	if err != nil {
		return nil, err
	}
	defer kv.conn.Close()
	page := proto.CloneOf(req)
	if req.Limit == 0 || req.Limit > firstListKeys {
		page.Limit = firstListKeys
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), kv.timeout)
	defer cancel()
	first, err := kv.conn.Range(ctx, page)
	if isTimeout(cmd.Context(), err) && kv.timer.hasSeenTraffic() {
		// Large values were arriving, so the link is slow, or the member has hung meanwhile.
		first, err = kv.Range(cmd.Context(), page)
	}
	if err != nil {
		return nil, err
	}
	rest := subtree.Rest(req, first)
	if rest == nil {
		return first, nil
	}
	totals := &pb.RangeResponse{
		Header: first.Header, Count: first.Count, More: 0 < req.Limit && req.Limit < first.Count,
	}
	err = cmdutil.QueueOutput(cmd.Context(), cmd.OutOrStdout(), func(out io.Writer) error {
		// The output starts only once the member reads the rest. Until then, a compaction can
		// remove the revision.
		err := readRest(cmd.Context(), kv, rest, func(kvs []*mvccpb.KeyValue) error {
			if !l.hasStarted() {
				l.start(out, totals)
				kvs = slices.Concat(first.Kvs, kvs)
			}
			return l.list.Add(kvs)
		})
		if err != nil {
			return err
		}
		if !l.hasStarted() {
			return errors.New("the member sent no keys after the first page: retry the command")
		}
		return l.list.End(totals)
	})
	if !l.hasStarted() && req.Revision == 0 && errhint.Same(err, rpctypes.ErrGRPCCompacted) {
		return kv.Range(cmd.Context(), req) // a single request cannot lose its revision
	}
	return first, err
}

// readPast is like read, but uses the API for the past. If it prints the result, it returns only
// the totals.
func (l *getList) readPast(
	cmd *cobra.Command, req *pb.RangeRequest, at subtree.Moment,
) (last *pb.RangeResponse, err error) {
	kv, err := openSubtreeClient(&l.command.connect, cmd.ErrOrStderr())
	if err != nil {
		return nil, err
	}
	defer kv.conn.Close()
	defer kv.progress.End()
	err = cmdutil.QueueOutput(cmd.Context(), cmd.OutOrStdout(), func(out io.Writer) error {
		// Each response waits for the next one, so that a result in one response is returned.
		visit := func(resp *pb.RangeResponse) error {
			previous := last
			last = resp
			if previous == nil {
				return nil
			}
			if !l.hasStarted() {
				kv.progress.End()
				l.start(out, nil) // only the last response has the totals
			}
			return l.list.Add(previous.Kvs)
		}
		revision, err := kv.source(cmd.Context()).RangeAt(cmd.Context(), req, at, visit)
		if err != nil {
			return err
		}
		if last == nil {
			return errors.New("the member sent no result: retry the command")
		}
		if !at.Time.IsZero() {
			last.Header = &pb.ResponseHeader{Revision: revision} // the output has no other field
		}
		if !l.hasStarted() {
			return nil
		}
		if err := l.list.Add(last.Kvs); err != nil {
			return err
		}
		last.Kvs = nil
		return l.list.End(last)
	})
	return last, err
}

// start begins the output. totals may be nil; see kvtext.NewJSONList.
func (l *getList) start(out io.Writer, totals *pb.RangeResponse) {
	if l.command.output.JSON() {
		l.list = kvtext.NewJSONList(out, totals, l.command.keysOnly)
	} else {
		l.list = kvtext.NewTextList(out, l.command.keysOnly)
	}
}

func readRest(
	ctx context.Context, kv subtreeClient, rest *pb.RangeRequest,
	visit func([]*mvccpb.KeyValue) error,
) error {
	err := subtree.Source{Streamer: kv}.Stream(ctx, rest, visit)
	if !errors.Is(err, subtree.ErrNoStream) {
		return err
	}
	// etcd before 3.7 visits all remaining keys for each page, so one response is much faster.
	resp, err := kv.Range(ctx, rest)
	if err != nil {
		return err
	}
	return visit(resp.Kvs)
}
