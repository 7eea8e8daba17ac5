package node

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/api/etcdhttp"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	authPollInterval = 100 * time.Millisecond
	// authFollowerDelay is how long a follower leaves it to the leader to enable authentication.
	// The leader may run etcd, or lack the flag.
	authFollowerDelay = 10 * time.Second
	authRetryInterval = time.Second
)

// authGate implements --initial-root-password. It enables authentication, and keeps all clients out
// until then. The join gate is not sufficient, because some clients may pass it. A nil authGate
// admits everyone.
type authGate struct {
	member *member.Server
	// passed is set once the start is complete. An administrator can then disable authentication.
	passed atomic.Bool
}

// startAuthGate returns a gate, and a channel that is closed after joined, once the gate is open.
// Its goroutine exits when the member stops, at the latest.
func startAuthGate(
	cfg *Config, server *member.Server, joined <-chan struct{},
) (*authGate, <-chan struct{}) {
	if cfg.RootPassword == "" {
		return nil, joined
	}
	g, secured := &authGate{member: server}, make(chan struct{})
	go func() {
		select {
		case <-joined:
			if g.awaitAuth(cfg) {
				g.passed.Store(true)
				close(secured)
			}
		case <-server.Done():
		}
	}()
	return g, secured
}

// awaitAuth returns true once authentication is enabled, or false if the member stops first.
func (g *authGate) awaitAuth(cfg *Config) bool {
	for began := time.Now(); !g.member.Local.AuthEnabled(); {
		pause := authPollInterval
		if leader, _ := g.member.Local.LeaderChanged(); leader == g.member.Local.ID() ||
			time.Since(began) > authFollowerDelay {
			err := g.enableAuth(cfg.RootPassword)
			if err == nil {
				cfg.Server.Logger.Info("set the root password and enabled authentication")
				continue
			}
			cfg.Server.Logger.Warn("failed to enable authentication; retrying", "error", err)
			pause = authRetryInterval
		}
		if wait.Within(pause, g.member.Done()) {
			return false
		}
	}
	return true
}

func (g *authGate) enableAuth(password string) error {
	ctx, m := auth.Internal(context.Background()), g.member // each request has its own timeout
	_, err := m.Accounts.UserAdd(ctx, &pb.AuthUserAddRequest{Name: auth.Root, Password: password})
	if m.Local.AuthEnabled() { // by another member
		return nil
	}
	if errors.Is(err, auth.ErrUserAlreadyExist) { // anyone could have created that user
		_, err = m.Accounts.UserChangePassword(ctx,
			&pb.AuthUserChangePasswordRequest{Name: auth.Root, Password: password})
	}
	if err == nil {
		_, err = m.Accounts.UserGrantRole(ctx,
			&pb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root})
	}
	if err == nil {
		_, err = m.Accounts.AuthEnable(ctx, &pb.AuthEnableRequest{})
	}
	return err
}

// isClosed implements etcd.Options.Locked.
func (g *authGate) isClosed() bool {
	return g != nil && !g.passed.Load() && !g.member.Local.AuthEnabled()
}

// handler rejects all requests but liveness probes while the gate is closed. As in any other start,
// a request for data first waits for join, which opens after this gate.
func (g *authGate) handler(next http.Handler, join *etcdhttp.JoinGate) http.Handler {
	if g == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		isProbe := r.URL.Path == "/livez" && r.Method == http.MethodGet
		if !g.isClosed() || isProbe || join.AwaitFor(r) {
			next.ServeHTTP(w, r)
			return
		}
		// This check fails too, but with a reason that shows "kvorum status" a running member.
		isHealthCheck := r.URL.Path == "/health" && !r.URL.Query().Has("serializable")
		if isHealthCheck && !g.member.Local.HasLeader() {
			next.ServeHTTP(w, r)
			return
		}
		http.Error(w, "the member serves no clients until authentication is enabled",
			http.StatusServiceUnavailable)
	})
}
