package kubeload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// The values of Config.Lists.
const (
	// ListRange reads pages of pods with Range.
	ListRange = "range"
	// ListStream reads all pods with one RangeStream call.
	ListStream = "stream"
	// ListKeys is like ListRange, without values.
	ListKeys = "keys"
)

// pageObjects is the page size of kubectl and of client-go's pager.
const pageObjects = 500

// list performs list number n of the workload, which reads the pods of one namespace.
func (w *worker) list(ctx context.Context, n int) (kind string, err error) {
	namespaces := (len(w.objects[pods]) + podsPerNamespace - 1) / podsPerNamespace
	prefix := appendNamespace(w.appendDirectory(nil, pods), n%namespaces)
	req := &pb.RangeRequest{Key: prefix, RangeEnd: prefixEnd(prefix)}
	switch w.Lists[n%len(w.Lists)] {
	case ListStream:
		return kindListStream, w.listStream(ctx, req)
	case ListKeys:
		req.KeysOnly = true
		return kindListKeys, w.listPages(ctx, req)
	}
	return kindList, w.listPages(ctx, req)
}

// listPages reads a range in pages, at the revision of the first page.
func (w *worker) listPages(ctx context.Context, req *pb.RangeRequest) error {
	req.Limit = pageObjects
	for {
		page, err := w.server.conns[pods].Range(ctx, req)
		if err != nil || !page.More {
			return err
		}
		req.Revision = cmp.Or(req.Revision, page.Header.GetRevision())
		req.Key = append(page.Kvs[len(page.Kvs)-1].Key, 0)
	}
}

// listStream reads a range from a random member, and fails over if that member is unavailable.
func (w *worker) listStream(ctx context.Context, req *pb.RangeRequest) (err error) {
	for _, i := range w.rng.Perm(len(w.members)) {
		if err = readStream(ctx, w.members[i], req); status.Code(err) != codes.Unavailable {
			break
		}
	}
	if status.Code(err) == codes.Unimplemented {
		return fmt.Errorf("%w: RangeStream requires etcd 3.7; remove %s from --lists", err,
			ListStream)
	}
	return err
}

func readStream(ctx context.Context, member *grpc.ClientConn, req *pb.RangeRequest) error {
	stream, err := pb.NewKVClient(member).RangeStream(ctx, req)
	for err == nil {
		_, err = stream.Recv()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
