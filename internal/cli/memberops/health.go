package memberops

import (
	"context"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/util/errhint"
	"github.com/kvorum/kvorum/internal/util/retry"
)

const (
	// settleTimeout limits how long Check waits for members that have just started or changed their
	// witness, and settleInterval is the delay between its attempts.
	settleTimeout  = 2 * time.Second
	settleInterval = 100 * time.Millisecond
)

// Check is like Statuses, but also tests what the voters would need after a failure: each must
// serve a linearizable read, and be connected to the others. Failures are added to Status.Errors.
func (o Open) Check(ctx context.Context, members []*pb.Member) []Status {
	test := func(ctx context.Context, conn *client.Client, row *Status) {
		if checkRead(ctx, conn, row); row.Features != nil && row.Features.Level > 0 {
			row.FullQuotas = fullQuotas(ctx, conn)
		}
	}
	rows := o.query(ctx, members, test)
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	for isSettling(rows) && retry.For(ctx, settleInterval) {
		if next := o.query(ctx, members, test); !isExpiring(ctx) {
			rows = next
		}
	}
	for i, row := range rows {
		if row.readFailed && receivesSnapshot(row.ID, rows) {
			rows[i].Errors[0] = "receiving a snapshot, and serves no linearizable reads yet: " +
				"do not restart it, or the transfer starts over"
		}
		for _, peer := range unreachablePeers(row, rows) {
			rows[i].Errors = append(rows[i].Errors, fmt.Sprintf("not connected to member %s, "+
				"although both are running: run \"kvorum check network\" on this member", peer))
		}
	}
	return rows
}

// isExpiring reports whether ctx may have cut a request short. A server can report the deadline
// slightly before ctx does.
func isExpiring(ctx context.Context) bool {
	deadline, _ := ctx.Deadline()
	return ctx.Err() != nil || time.Until(deadline) < settleInterval
}

// checkRead detects a voter that responds, but is cut off from the quorum or has stopped syncing or
// applying entries. A member list requires no permission on any key.
func checkRead(ctx context.Context, conn *client.Client, row *Status) {
	if !row.votes() || len(row.Errors) > 0 {
		return
	}
	if _, err := conn.MemberList(ctx, true); err != nil {
		row.readFailed = true
		row.Errors = append(row.Errors, fmt.Sprintf("a linearizable read failed (%s): check the "+
			"member's disk and its connection to the leader", errhint.OneLine(err.Error())))
	}
}

func receivesSnapshot(id string, rows []Status) bool {
	for _, row := range rows {
		for _, t := range row.SnapshotTransfers {
			if t.To == id {
				return true
			}
		}
	}
	return false
}

// votes reports whether the member is a voter that has responded.
func (s Status) votes() bool { return s.Role != "unknown" && s.Role != "learner" }

// unreachablePeers returns the names of the running voters to which a voter has no connection. Two
// followers do not need one until the leader fails.
func unreachablePeers(row Status, rows []Status) (names []string) {
	for _, peer := range rows {
		if row.votes() && peer.votes() && slices.Contains(row.disconnected, peer.ID) &&
			!row.conflictsWith(peer.ID) {
			names = append(names, Name(peer.Name))
		}
	}
	return names
}

// isSettling reports whether all members serve, and the remaining problems include one that is
// normal right after a start or a change of the witness.
func isSettling(rows []Status) bool {
	return !hasErrors(rows) && slices.ContainsFunc(rows, func(row Status) bool {
		return len(unreachablePeers(row, rows)) > 0 || lacksWitness(row, Witness(rows)) ||
			row.Witness != nil && row.Witness.State == "unknown"
	})
}

func hasErrors(rows []Status) bool {
	return slices.ContainsFunc(rows, func(row Status) bool { return len(row.Errors) > 0 })
}

// Healthy reports whether no member, archive or witness has a problem.
func Healthy(rows []Status) bool {
	return ArchiveProblem(rows) == "" && WitnessHealthy(rows) && !hasErrors(rows)
}
