package member

import (
	"context"
	"encoding/json"

	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/util/level"
)

// clientsReport is the kind of report that holds admission.Controller.ActiveClients.
const clientsReport = "active-clients"

// NewController returns a Config.Controller for the process of a member with this configuration.
func (c Config) NewController() *admission.Controller {
	return admission.New(admission.Config{
		Limits: c.MemoryLimits(), ProcessMemory: c.ProcessMemory, Fairness: c.Fairness,
		Resized: c.resizedLimits, Logger: c.Logger,
	})
}

func (s *Server) newAdmission() *admission.Cluster {
	return s.cfg.Controller.NewCluster(s.cfg.AdmissionID, admission.Member{
		Disk: s.Disk, Store: s.store, Hub: s.Watches.Hub,
		Audit: func(req proto.Message, write bool) error {
			return s.Auth.Audit.Admit(req, write)
		},
		Authorize: func(ctx context.Context, who auth.Caller, req proto.Message) error {
			_, err := s.Auth.Sign(ctx, who, req)
			return err
		},
		Quota:         s.Space.Quota,
		Compacts:      func() bool { return s.Space.Active() },
		ClusterLimits: s.cfg.ClusterLimits, Logger: s.cfg.Logger,
	})
}

// startAdmission runs the controller. One member of each machine also connects it to the other
// machines.
func (s *Server) startAdmission(tasks *supervisor.Supervisor) {
	tasks.Go(s.Admission.Run)
	if s.cfg.SharesMachine {
		return
	}
	s.Reports.ServeReport(clientsReport, func([]byte) (any, error) {
		return s.Admission.ActiveClients(), nil
	})
	tasks.Go(func(ctx context.Context) {
		s.Admission.RunPeerQueries(ctx, func() (all []uint64) {
			if s.Local.FeatureLevel() < level.PeerReports { // the peers may be etcd members
				return nil
			}
			for _, r := range s.Reports.CollectReports(ctx, clientsReport, nil) {
				var ids []uint64
				if r.Err == nil && json.Unmarshal(r.Data, &ids) == nil {
					all = append(all, ids...)
				}
			}
			return all
		})
	})
}
