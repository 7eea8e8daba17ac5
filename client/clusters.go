package client

import (
	"context"
	"fmt"
	"io"

	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/client/clusterspb"
)

// The methods in this file manage logical clusters, and require a client of the root cluster. etcd
// does not implement them.

// uploadBytes is the size of the parts in which ClusterCreate sends a snapshot.
const uploadBytes = 256 << 10

// ClusterCreate creates a logical cluster, and returns once it serves clients. snapshot supplies
// req.SnapshotBytes bytes, and may be nil if that is 0. progress, if not nil, receives descriptions
// of the steps. If ctx ends after the data has arrived, the creation may still complete.
func (c *Client) ClusterCreate(
	ctx context.Context, req *clusterspb.ClusterCreateRequest, snapshot io.ReaderAt,
	progress func(step string),
) (*clusterspb.LogicalCluster, error) {
	return c.ClusterCreateWithPlan(ctx, req, snapshot, progress, func([]byte) {})
}

// ClusterCreateWithPlan is like ClusterCreate. If the cluster starts from a backup, plan receives
// a description of the restore as JSON, before the cluster is created.
func (c *Client) ClusterCreateWithPlan(
	ctx context.Context, req *clusterspb.ClusterCreateRequest, snapshot io.ReaderAt,
	progress func(step string), plan func([]byte),
) (*clusterspb.LogicalCluster, error) {
	if progress == nil {
		progress = func(string) {}
	}
	return invoke(ctx, c, write,
		func(ctx context.Context, conn *grpc.ClientConn) (*clusterspb.LogicalCluster, error) {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			stream, err := clusterspb.NewClustersClient(conn).Create(ctx)
			if err != nil {
				return nil, err
			}
			// Send returns io.EOF once the member has responded, and Recv returns the response.
			if err := upload(stream, req, snapshot, progress); err != nil && err != io.EOF {
				return nil, err
			}
			for {
				resp, err := stream.Recv()
				if err != nil || resp.Cluster != nil {
					return resp.GetCluster(), err
				}
				if progress(resp.Progress); resp.Plan != nil {
					plan(resp.Plan)
				}
			}
		})
}

func upload(
	stream clusterspb.Clusters_CreateClient, req *clusterspb.ClusterCreateRequest,
	snapshot io.ReaderAt, progress func(string),
) error {
	err := stream.Send(req)
	for offset := int64(0); err == nil && offset < req.SnapshotBytes; offset += uploadBytes {
		part := make([]byte, min(uploadBytes, req.SnapshotBytes-offset))
		if n, err := snapshot.ReadAt(part, offset); n < len(part) {
			return fmt.Errorf("failed to read the snapshot: %w", err)
		}
		progress(fmt.Sprintf("%d%% of the snapshot sent", 100*offset/req.SnapshotBytes))
		err = stream.Send(&clusterspb.ClusterCreateRequest{Snapshot: part})
	}
	if err != nil {
		return err
	}
	return stream.CloseSend()
}

// ClusterList reports the logical clusters and the machines. It needs no quorum.
func (c *Client) ClusterList(
	ctx context.Context, req *clusterspb.ClusterListRequest,
) (*clusterspb.ClusterListResponse, error) {
	return invokeClusters(ctx, c, read, clusterspb.ClustersClient.List, req)
}

// ClusterUpdate changes the settings of a logical cluster.
func (c *Client) ClusterUpdate(
	ctx context.Context, req *clusterspb.ClusterUpdateRequest,
) (*clusterspb.LogicalCluster, error) {
	return invokeClusters(ctx, c, write, clusterspb.ClustersClient.Update, req)
}

// ClusterDelete stops a logical cluster. Its data is kept for the time in the request.
func (c *Client) ClusterDelete(
	ctx context.Context, req *clusterspb.ClusterDeleteRequest,
) (*clusterspb.LogicalCluster, error) {
	return invokeClusters(ctx, c, write, clusterspb.ClustersClient.Delete, req)
}

// ClusterUndelete starts a deleted logical cluster whose data has been kept.
func (c *Client) ClusterUndelete(
	ctx context.Context, req *clusterspb.ClusterUndeleteRequest,
) (*clusterspb.LogicalCluster, error) {
	return invokeClusters(ctx, c, write, clusterspb.ClustersClient.Undelete, req)
}

// ClusterMove starts moving a logical cluster to other machines. ClusterList shows the progress.
func (c *Client) ClusterMove(
	ctx context.Context, req *clusterspb.ClusterMoveRequest,
) (*clusterspb.LogicalCluster, error) {
	return invokeClusters(ctx, c, write, clusterspb.ClustersClient.Move, req)
}

// ClusterDrain starts moving all logical clusters off a machine. ClusterList shows the progress.
func (c *Client) ClusterDrain(
	ctx context.Context, req *clusterspb.ClusterDrainRequest,
) (*clusterspb.ClusterDrainResponse, error) {
	return invokeClusters(ctx, c, write, clusterspb.ClustersClient.Drain, req)
}

// ClusterAlarms lists or clears the alarms of a logical cluster.
func (c *Client) ClusterAlarms(
	ctx context.Context, req *clusterspb.ClusterAlarmsRequest,
) (*clusterspb.ClusterAlarmsResponse, error) {
	return invoke(ctx, c, write, func(
		ctx context.Context, conn *grpc.ClientConn,
	) (*clusterspb.ClusterAlarmsResponse, error) {
		return clusterspb.NewClusterMaintenanceClient(conn).Alarms(ctx, req)
	})
}

// ClusterCompact discards the history of a logical cluster.
func (c *Client) ClusterCompact(
	ctx context.Context, req *clusterspb.ClusterCompactRequest,
) (*clusterspb.ClusterCompactResponse, error) {
	return invoke(ctx, c, write, func(
		ctx context.Context, conn *grpc.ClientConn,
	) (*clusterspb.ClusterCompactResponse, error) {
		return clusterspb.NewClusterMaintenanceClient(conn).Compact(ctx, req)
	})
}

// ClusterMetrics returns the metrics of one member of a logical cluster.
func (c *Client) ClusterMetrics(
	ctx context.Context, req *clusterspb.ClusterMetricsRequest,
) (*clusterspb.ClusterMetricsResponse, error) {
	return invoke(ctx, c, read, func(
		ctx context.Context, conn *grpc.ClientConn,
	) (*clusterspb.ClusterMetricsResponse, error) {
		return clusterspb.NewClusterMaintenanceClient(conn).Metrics(ctx, req)
	})
}

func invokeClusters[Req, Resp any](
	ctx context.Context, c *Client, kind requestKind,
	method func(clusterspb.ClustersClient, context.Context, Req, ...grpc.CallOption) (Resp, error),
	req Req,
) (Resp, error) {
	return invoke(ctx, c, kind, func(ctx context.Context, conn *grpc.ClientConn) (Resp, error) {
		return method(clusterspb.NewClustersClient(conn), ctx, req)
	})
}
