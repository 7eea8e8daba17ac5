package member

import (
	"context"
	"encoding/json"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/feature/shares"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/member/supervisor"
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

// newAdmission precedes assemble, because the authorizer does.
func (s *Server) newAdmission() *admission.Cluster {
	controller, id := s.cfg.Controller, uint64(admission.Root)
	if controller == nil {
		controller = s.cfg.NewController()
	}
	if s.cfg.Logical != nil {
		id = s.cfg.Logical.ID
	}
	s.Disk = space.NewDisk()
	member := admission.Member{
		Disk:  s.Disk,
		Store: func() admission.Store { return s.store },
		Hub:   func() *watch.Hub { return s.Watches.Hub },
		Audit: func(req proto.Message, write bool) error {
			return s.Auth.Audit.Admit(req, write)
		},
		Authorize: func(ctx context.Context, who auth.Caller, req proto.Message) error {
			_, err := s.Auth.Sign(ctx, who, req)
			return err
		},
		Quota:         func() int64 { return s.Space.Quota() },
		Compacts:      func() bool { return s.Space.Active() },
		ClusterLimits: s.cfg.ClusterLimits, Logger: s.cfg.Logger,
	}
	if s.cfg.KubernetesShares {
		s.shares = s.newShares()
		member.Shares = s.shares
	}
	return controller.NewCluster(id, member)
}

// newShares returns a guard whose Store is set by assemble.
func (s *Server) newShares() *shares.Guard {
	return shares.New(shares.Config{
		FS: s.cfg.FS, DataDir: s.cfg.DataDir,
		Ready:           func() <-chan struct{} { return s.Local.Ready() },
		Quota:           func() int64 { return s.Space.Quota() },
		LeasedKeyMemory: func() int64 { return s.Admission.LeasedKeyMemory() },
		Autopilot:       func() bool { return s.Space.Active() },
		HasRetention: func() bool {
			limits := s.Space.Limits()
			return limits.CompactionPeriod > 0 || limits.CompactionRevisions > 0
		},
		// A learner in an etcd cluster is on trial, so it must affect only its own clients.
		MayCompact: func() bool { return s.Local.Etcd() == nil || !s.Local.IsLearner() },
		Propose: func(ctx context.Context, req *pb.InternalRaftRequest) error {
			return s.Requests.Propose(ctx, req)
		},
		Logger: s.cfg.Logger,
	})
}

// startAdmission runs the controller. The root's member also connects it to the other machines.
func (s *Server) startAdmission(tasks *supervisor.Supervisor) {
	tasks.Go(s.Admission.Run)
	if s.cfg.Logical != nil {
		return
	}
	s.Reports.ServeReport(clientsReport, func([]byte) (any, error) {
		return s.Admission.ActiveClients(), nil
	})
	tasks.Go(func(ctx context.Context) {
		s.Admission.RunPeerQueries(ctx, func() (all []uint64) {
			if s.Local.FeatureLevel() < 1 { // the peers may be etcd members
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
