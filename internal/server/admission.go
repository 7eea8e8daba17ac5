package server

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/server/admission"
	"github.com/kvorum/kvorum/internal/server/supervisor"
	"github.com/kvorum/kvorum/internal/server/traffic"
)

// clientsReport is the kind of report that holds admission.Controller.ActiveClients.
const clientsReport = "active-clients"

// NewController returns a Config.Controller for the process of a member with this configuration.
func (c Config) NewController() *admission.Controller {
	return admission.New(admission.Config{
		Limits: c.MemoryLimits(), ProcessMemory: c.ProcessMemory, Fairness: c.Fairness,
		Logger: c.Logger,
	})
}

// newAdmission is called before the Server is open.
func newAdmission(s *Server) *admission.Cluster {
	controller, id := s.cfg.Controller, uint64(admission.Root)
	if controller == nil {
		controller = s.cfg.NewController()
	}
	if s.cfg.Logical != nil {
		id = s.cfg.Logical.ID
	}
	return controller.NewCluster(id, admission.Member{
		Store: func() *store.Store { return s.store }, Hub: func() *watch.Hub { return s.hub },
		Audit: func(req proto.Message, write bool) error { return s.audit.Admit(req, write) },
		Authorize: func(ctx context.Context, who auth.Caller, req proto.Message) error {
			_, err := s.authorizer.Sign(ctx, who, req)
			return err
		},
		Quota: s.Quota, Compacts: func() bool { return s.space.Active() },
		MaxLeases: s.cfg.MaxLeases, Logger: s.cfg.Logger,
	})
}

// Admission returns the member's part of the admission controller.
func (s *Server) Admission() *admission.Cluster { return s.admission }

// startAdmission runs the controller. The root's member also connects it to the other machines.
func (s *Server) startAdmission(tasks *supervisor.Supervisor) {
	tasks.Go(s.admission.Run)
	if s.cfg.Logical != nil {
		return
	}
	s.ServeReport(clientsReport, func([]byte) (any, error) {
		return s.admission.ActiveClients(), nil
	})
	tasks.Go(func(ctx context.Context) {
		s.admission.RunPeerQueries(ctx, func() (all []uint64) {
			if s.FeatureLevel() < 1 { // the peers may be etcd members
				return nil
			}
			for _, r := range s.CollectReports(ctx, clientsReport, nil) {
				var ids []uint64
				if r.Err == nil && json.Unmarshal(r.Data, &ids) == nil {
					all = append(all, ids...)
				}
			}
			return all
		})
	})
}

// storeObserver passes the changes of the store to the watch hub.
type storeObserver struct {
	*watch.Hub
	admission *admission.Cluster
}

// Installed also notifies the admission controller.
func (o storeObserver) Installed(revision int64) {
	o.Hub.Installed(revision)
	o.admission.SnapshotInstalled()
}

// warnOfUnknownLimitedUsers logs the names in --user-rate-limits that may be mistyped. They cannot
// be rejected, because a name can also be a certificate's, or that of a user who is added later.
func (s *Server) warnOfUnknownLimitedUsers() {
	limits := s.cfg.Fairness.Limits
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		if name != auth.Root && s.authorizer.ExistingUser(name) == "" {
			s.cfg.Logger.Warn("--user-rate-limits lists a user that does not exist; check the "+
				"spelling, unless it is the common name of a client certificate", "user", name)
		}
	}
}

// loginCost is the cost of checking a password with bcrypt's default cost, which takes about as
// much CPU as that many small puts.
const loginCost = 1000

// reportLogin passes a login or logout to the traffic history and the audit log.
func (s *Server) reportLogin(ctx context.Context, operation, user string, err error) {
	r := &traffic.Request{
		Client: auth.CallerFrom(ctx).Client, Size: traffic.Size{Cost: 1}, Write: true,
		Failed: err != nil, Throttled: errors.Is(err, auth.ErrBusy),
	}
	if err == nil { // anyone can claim a name
		r.User = user
	}
	if operation == "Authenticate" && user != "" && (err == nil || errors.Is(err, auth.ErrFailed)) {
		r.Size.Cost = loginCost
	}
	s.traffic.Count(time.Now(), r)
	s.audit.RecordLogin(ctx, operation, user, err)
}
