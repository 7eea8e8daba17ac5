package keycmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

const (
	compactedSoonWarning = "This probably cannot be undone: the cluster is nearly out of space " +
		"and has no working archive, so autopilot is about to discard the old values. To keep a " +
		"copy, first run \"kvorum subtree export\"."
	compactWarning = "This cannot be undone without an archive, and neither can any earlier " +
		"change: --compact discards the history of ALL keys. To keep a copy, first run " +
		"\"kvorum snapshot save\"."
)

// warnIfCompactedSoon calls warnOfNoUndo if autopilot is about to discard what a delete removes.
func warnIfCompactedSoon(
	cmd *cobra.Command, conn *client.Client, timeout time.Duration, yes bool,
	deletes ...*pb.DeleteRangeRequest,
) error {
	for _, del := range deletes {
		undo, err := checkUndo(cmd.Context(), conn, timeout, del)
		if err != nil {
			return err
		}
		if undo.CompactedSoon {
			return warnOfNoUndo(cmd, yes, compactedSoonWarning)
		}
	}
	return nil
}

// checkUndo predicts whether the deletion of a range could be undone. The response is empty if the
// member rejects the request, as etcd does: a prediction must not prevent a deletion.
func checkUndo(
	ctx context.Context, conn *client.Client, timeout time.Duration, del *pb.DeleteRangeRequest,
) (*keyspb.UndoCheckResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	resp, err := conn.CheckUndo(ctx, &keyspb.UndoCheckRequest{Key: del.Key, RangeEnd: del.RangeEnd})
	switch {
	case err == nil:
		return resp, nil
	case errors.Is(err, client.ErrUnreachable):
		return nil, err // the deletion would wait for an unreachable cluster a second time
	}
	return new(keyspb.UndoCheckResponse), nil
}

// warnOfNoUndo prints a warning, and on a terminal requires a confirmation unless yes is set. A
// script continues, because deleting keys is also the remedy for a full cluster.
func warnOfNoUndo(cmd *cobra.Command, yes bool, warning string) error {
	warning = progname.Adapt(warning)
	if yes {
		fmt.Fprintln(cmd.ErrOrStderr(), warning)
		return nil
	}
	err := terminal.Confirm(cmd.Context(), cmd.InOrStdin(), cmd.ErrOrStderr(), warning)
	if err != nil && !errors.Is(err, terminal.ErrNoTerminal) {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	return nil
}
