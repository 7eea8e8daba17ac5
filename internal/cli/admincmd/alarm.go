package admincmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/memberops"
)

// NewAlarmCommand returns "kvorum alarm" and its subcommands.
func NewAlarmCommand() *cobra.Command {
	cmd := cmdutil.NewParentCommand("alarm", "List or clear alarms",
		`List or clear alarms. NOSPACE is raised when a member reaches its storage quota, and CORRUPT when
a member's data differs from that of the other members. The cluster rejects writes while an alarm
is active. Alarms are cleared automatically only if the members run with --autopilot.`,
		"  kvorum alarm list\n  kvorum alarm disarm")
	list := &cmdutil.Simple{
		Do: func(
			_ *cmdutil.Simple, ctx context.Context, conn *client.Client, _ []string,
		) (*cmdutil.Result, error) {
			resp, err := conn.Alarm(ctx, &pb.AlarmRequest{})
			if err != nil {
				return nil, fmt.Errorf("alarm list: %w", err)
			}
			return alarmResult(resp.Alarms), nil
		},
	}
	disarm := &cmdutil.Simple{Do: disarmAll}
	cmd.AddCommand(
		withClusterAlarms(list, list.Command("list", "List active alarms",
			"List the active alarms and the members they apply to. "+
				"If there are none, nothing is printed.",
			"  kvorum alarm list\n  kvorum alarm list -o json")),
		withClusterAlarms(disarm, disarm.Command("disarm", "Clear all alarms",
			`Clear all alarms and print them. An alarm is raised again if its cause remains. Before you clear
NOSPACE, raise --quota-backend-bytes, or delete keys and compact the history, which ends undo (see
"kvorum compact --help"). For a logical cluster, raise the quota with "kvorum cluster update", which
also clears NOSPACE.`,
			"  kvorum alarm disarm\n  kvorum alarm disarm --cluster a")),
	)
	return cmd
}

// disarmAll clears the active alarms one at a time.
func disarmAll(
	_ *cmdutil.Simple, ctx context.Context, conn *client.Client, _ []string,
) (*cmdutil.Result, error) {
	resp, err := conn.Alarm(ctx, &pb.AlarmRequest{})
	if err != nil {
		return nil, fmt.Errorf("alarm disarm: %w", err)
	}
	var done []*pb.AlarmMember
	for _, a := range resp.Alarms {
		one, err := conn.Alarm(ctx, &pb.AlarmRequest{
			Action: pb.AlarmRequest_DEACTIVATE, Alarm: a.Alarm, MemberID: a.MemberID,
		})
		if err != nil {
			return nil, fmt.Errorf("alarm disarm: %w", err)
		}
		done = append(done, one.Alarms...)
	}
	return alarmResult(done), nil
}

// jsonAlarm is an element of the output of alarm list -o json.
type jsonAlarm struct {
	Member string `json:"member"`
	Alarm  string `json:"alarm"`
}

func alarmResult(alarms []*pb.AlarmMember) *cmdutil.Result {
	rows, res := []jsonAlarm{}, &cmdutil.Result{}
	for _, a := range alarms {
		row := jsonAlarm{Member: memberops.ID(a.MemberID), Alarm: a.Alarm.String()}
		rows = append(rows, row)
		res.Lines = append(res.Lines, row.Alarm+" "+row.Member)
	}
	res.Object = rows
	return res
}
