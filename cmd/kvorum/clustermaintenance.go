package main

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/cli/clusterops"
)

// This file has the commands that maintain a logical cluster with credentials for the root.

// clusterFlag is the value of --cluster. It rejects an empty name, with which an unset variable in
// a script would select the root.
type clusterFlag string

func (f *clusterFlag) add(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().Var(f, "cluster", "name of a logical cluster to act on, with the root's "+
		"endpoints and credentials")
	return cmd
}

func (f *clusterFlag) Type() string { return "string" }

func (f *clusterFlag) String() string { return string(*f) }

func (f *clusterFlag) Set(name string) error {
	if *f = clusterFlag(name); name == "" {
		return errors.New("specify a logical cluster, or omit the flag")
	}
	return nil
}

// withClusterAlarms adds --cluster to "alarm list" or "alarm disarm".
func withClusterAlarms(c *simpleCommand, cmd *cobra.Command) *cobra.Command {
	var cluster clusterFlag
	own := c.do
	c.do = func(
		c *simpleCommand, ctx context.Context, conn *client.Client, args []string,
	) (*commandResult, error) {
		if cluster == "" {
			return own(c, ctx, conn, args)
		}
		resp, err := conn.ClusterAlarms(ctx, &clusterspb.ClusterAlarmsRequest{
			Name: string(cluster), Disarm: cmd.Name() == "disarm",
		})
		if err != nil {
			return nil, clusterops.Error("alarm "+cmd.Name(), err)
		}
		var alarms []*pb.AlarmMember
		for _, a := range resp.Alarms {
			alarms = append(alarms, &pb.AlarmMember{
				MemberID: a.MemberId, Alarm: pb.AlarmType(pb.AlarmType_value[a.Alarm]),
			})
		}
		return alarmResult(alarms), nil
	}
	return cluster.add(cmd)
}

// compact compacts the logical cluster, or the store at the endpoints if the flag is not set. It
// returns the current revision.
func (f *clusterFlag) compact(
	ctx context.Context, conn *client.Client, revision int64,
) (int64, error) {
	if *f == "" {
		resp, err := conn.Compact(ctx, revision)
		return resp.GetHeader().GetRevision(), err
	}
	resp, err := conn.ClusterCompact(ctx,
		&clusterspb.ClusterCompactRequest{Name: f.String(), Revision: revision})
	if status.Code(err) == codes.Unimplemented {
		err = clusterops.Error("--cluster", err)
	}
	return resp.GetRevision(), err
}

func newClusterMetricsCommand() *cobra.Command {
	req := new(clusterspb.ClusterMetricsRequest)
	c := &simpleCommand{do: func(
		_ *simpleCommand, ctx context.Context, conn *client.Client, args []string,
	) (*commandResult, error) {
		req.Name = args[0]
		resp, err := conn.ClusterMetrics(ctx, req)
		if err != nil {
			return nil, clusterops.Error("cluster metrics", err)
		}
		return &commandResult{object: resp, lines: []string{strings.TrimSpace(resp.Text)}}, nil
	}}
	cmd := c.command("metrics NAME", "Print the metrics of a logical cluster",
		`Print the metrics of one member of a logical cluster, in the text format of Prometheus.
The root also serves them at /console/v1/clusters/NAME/metrics.`,
		"  kvorum cluster metrics a\n  kvorum cluster metrics a --machine m2", "NAME")
	cmd.Flags().StringVar(&req.Machine, "machine", "",
		"machine whose member reports (default: the leader's)")
	return cmd
}
