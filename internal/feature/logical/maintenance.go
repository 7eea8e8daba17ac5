package logical

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/api/etcd"
	"github.com/kvorum/kvorum/replica"
)

// An operator's credentials need not be valid in any logical cluster. The root therefore authorizes
// and audits a request, and passes it to a machine that hosts the cluster.

// maintenanceReport is the kind of the root's report that performs a maintenance.
const maintenanceReport = "logical-maintenance"

// The values of maintenance.Task.
const (
	listAlarms     = "list-alarms"
	clearAlarms    = "clear-alarms"
	clearNoSpace   = "clear-nospace" // only if the database is below its quota
	compactHistory = "compact"
	gatherMetrics  = "metrics"
)

// maintenanceTask is the query of a maintenanceReport.
type maintenanceTask struct {
	Cluster  uint64
	Task     string
	Revision int64 `json:",omitempty"`
	// Authenticated is set if the client has proven to be an administrator of the root.
	Authenticated bool
}

// maintenanceResult is the response. Code and Message are a gRPC status.
type maintenanceResult struct {
	Code     codes.Code `json:",omitempty"`
	Message  string     `json:",omitempty"`
	Machine  string
	Revision int64
	Alarms   []*clusterspb.ClusterAlarm `json:",omitempty"`
	Metrics  string                     `json:",omitempty"`
}

// Alarms implements clusterspb.ClusterMaintenanceServer.
func (s *service) Alarms(
	ctx context.Context, req *clusterspb.ClusterAlarmsRequest,
) (*clusterspb.ClusterAlarmsResponse, error) {
	task := maintenanceTask{Task: listAlarms}
	if req.Disarm {
		task.Task = clearAlarms
	}
	result, err := s.operate(ctx, req.Name, "", task, "ClusterAlarms", "disarm", req.Disarm)
	return &clusterspb.ClusterAlarmsResponse{Alarms: result.Alarms}, err
}

// Compact implements clusterspb.ClusterMaintenanceServer.
func (s *service) Compact(
	ctx context.Context, req *clusterspb.ClusterCompactRequest,
) (*clusterspb.ClusterCompactResponse, error) {
	task := maintenanceTask{Task: compactHistory, Revision: req.Revision}
	result, err := s.operate(ctx, req.Name, "", task, "ClusterCompact", "revision", req.Revision)
	return &clusterspb.ClusterCompactResponse{Revision: result.Revision}, err
}

// Metrics implements clusterspb.ClusterMaintenanceServer.
func (s *service) Metrics(
	ctx context.Context, req *clusterspb.ClusterMetricsRequest,
) (*clusterspb.ClusterMetricsResponse, error) {
	task := maintenanceTask{Task: gatherMetrics}
	result, err := s.operate(ctx, req.Name, req.Machine, task, "ClusterMetrics")
	return &clusterspb.ClusterMetricsResponse{Machine: result.Machine, Text: result.Metrics}, err
}

// operate performs a client's maintenance. operation and arguments are for the audit log.
func (s *service) operate(
	ctx context.Context, name, machine string, task maintenanceTask, operation string,
	arguments ...any,
) (result maintenanceResult, err error) {
	end, err := s.begin(ctx, operation, append([]any{"name", name}, arguments...)...)
	if err != nil {
		return result, err
	}
	defer end(&err)
	task.Authenticated = s.root.Auth.IsAdmin(ctx)
	e, err := s.catalog.view().find(name, active)
	if err != nil {
		return result, err
	}
	return s.maintain(ctx, e, machine, task)
}

// maintain performs a maintenance on the named machine, or else preferably on the leader's.
func (s *service) maintain(
	ctx context.Context, e *Entry, machine string, task maintenanceTask,
) (result maintenanceResult, err error) {
	hosts := slices.DeleteFunc(s.roster.survey(ctx, statusQuery{Cluster: e.ID}, nil),
		func(m *machineStatus) bool {
			return m.Clusters[e.ID].Member.GetId() == 0 || machine != "" && m.name != machine
		})
	if len(hosts) == 0 || task.Task == clearNoSpace && !hasLeader(e, hosts) {
		return result, rejected("logical cluster %s is not available on %.80s: see \"kvorum "+
			"cluster status %[1]s\"", e.Name, cmp.Or(machine, "any machine"))
	}
	host := cmp.Or(leaderOf(e, hosts), hosts[0])
	task.Cluster = e.ID
	data, err := s.root.Reports.Call(ctx, host.id, maintenanceReport, encode(task))
	if err == nil {
		err = json.Unmarshal(data, &result)
	}
	if err != nil {
		return result, fmt.Errorf("%w: machine %s: %w", replica.ErrUnknown, host.name, err)
	}
	return result, status.Error(result.Code, result.Message)
}

// serveMaintenance is the Reporter of maintenanceReport.
func (h *hosted) serveMaintenance(task maintenanceTask) any {
	result := maintenanceResult{Machine: h.name}
	outcome := status.Convert(etcd.Status(h.perform(task, &result)))
	result.Code, result.Message = outcome.Code(), outcome.Message()
	return result
}

func (h *hosted) perform(task maintenanceTask, result *maintenanceResult) (err error) {
	in, e := h.runners.instance(task.Cluster), h.catalog.view().entries[task.Cluster]
	if in == nil {
		return rejected("the member on machine %s has stopped: retry", h.name)
	}
	if task.Task != gatherMetrics {
		if err := in.Barrier(h.ctx); err != nil {
			return err
		}
	}
	if err := in.directAccess(e).check(task.Authenticated); err != nil &&
		task.Task != clearNoSpace {
		return err
	}
	result.Revision = in.Revision()
	switch task.Task {
	case gatherMetrics:
		result.Metrics, err = in.node.Metrics()
	case compactHistory:
		err = in.server.Requests.Propose(h.ctx, &pb.InternalRaftRequest{
			Compaction: &pb.CompactionRequest{Revision: task.Revision},
		})
	case listAlarms, clearAlarms, clearNoSpace:
		result.Alarms, err = in.alarms(h.ctx, task.Task)
	default:
		err = rejected("machine %s runs an earlier release: upgrade it", h.name)
	}
	return err
}

// alarms returns the active alarms, and clears those that the task calls for.
func (in *instance) alarms(ctx context.Context, task string) ([]*clusterspb.ClusterAlarm, error) {
	var all []*clusterspb.ClusterAlarm
	fits := in.server.Space.Quota() < 0 || in.server.State().SizeBytes() < in.server.Space.Quota()
	for _, a := range in.ActiveAlarms() {
		all = append(all, &clusterspb.ClusterAlarm{MemberId: a.MemberID, Alarm: a.Alarm.String()})
		if task == clearAlarms || task == clearNoSpace && a.Alarm == pb.AlarmType_NOSPACE && fits {
			if err := in.server.Requests.Propose(ctx,
				&pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{
					Action: pb.AlarmRequest_DEACTIVATE, Alarm: a.Alarm, MemberID: a.MemberID,
				}}); err != nil {
				return nil, err
			}
		}
	}
	return all, nil
}
