package members

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/replica/group"
)

// A member cannot learn the outcome of its clients' writes once it has been removed. The member
// that proposes a removal therefore first has those clients redirected. The redirection expires, so
// a removal that fails needs no cleanup.
const (
	redirectMethod = "RedirectClients"
	// redirectTimeouts is the number of election timeouts after which a redirection expires.
	redirectTimeouts = 3
)

// Redirector sends a member's clients to the other members for a period. It returns when their
// requests in flight have finished, or ctx is done.
type Redirector func(ctx context.Context, period time.Duration)

// ServeRedirects sets the function that is called before this member is removed.
func (s *Service) ServeRedirects(r Redirector) { s.redirector.Store(&r) }

func (s *Service) peerRedirect(ctx context.Context, _ *emptypb.Empty) (*emptypb.Empty, error) {
	if r := s.redirector.Load(); r != nil {
		s.Local.Logger.Info("redirecting clients before this member's removal")
		(*r)(ctx, redirectTimeouts*s.Local.ElectionTimeout())
	}
	return new(emptypb.Empty), nil
}

// redirectClients implements membership.Manager.BeforeRemoval. A member that does not respond is
// removed all the same.
func (s *Service) redirectClients(ctx context.Context, id group.MemberID) {
	if s.Local.Leadership().Leader == 0 || id != s.Local.ID() &&
		s.Local.ConnectedSince(id).IsZero() {
		return // the removal is unlikely to succeed, or the member is down
	}
	ctx, cancel := context.WithTimeout(ctx, s.Local.ElectionTimeout())
	defer cancel()
	if id == s.Local.ID() {
		_, _ = s.peerRedirect(ctx, nil)
		return
	}
	_ = s.Local.Invoke(ctx, id, "/"+peerrpc.MemberService+"/"+redirectMethod, new(emptypb.Empty),
		new(emptypb.Empty))
}
