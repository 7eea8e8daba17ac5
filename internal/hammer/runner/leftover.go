package runner

import (
	"context"
	"fmt"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/hammer/workload"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// warnLeftoverKeys reports keys of other runs under hammer's prefix. Leftover leases expire on
// their own.
func (s target) warnLeftoverKeys(ctx context.Context, errOut io.Writer) {
	conn, err := s.flags.ClientOf(s.endpoints)
	if err != nil {
		return // the run reports the error
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, s.flags.Timeout)
	defer cancel()
	from, to := workload.Keys()
	resp, err := conn.Range(ctx, &pb.RangeRequest{Key: from, RangeEnd: to, CountOnly: true})
	if err != nil || resp.Count == 0 {
		return
	}
	s.progress.End()
	fmt.Fprintf(errOut, "The prefix %s contains %s from other runs that are still running, used "+
		"--keep, or were killed. To delete leftover keys, run: kvorum del --prefix %s\n", from,
		textutil.Pluralize(resp.Count, "key"), from)
}
