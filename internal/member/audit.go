package member

import (
	"context"
	"errors"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/internal/member/audit"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/members"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/replica"
)

func (s *Server) openAudit() error {
	if s.cfg.Audit == nil {
		return nil
	}
	log, err := audit.Open(*s.cfg.Audit, s.cfg.AuditPrefix+s.cfg.Name, s.cfg.Logger)
	if err == nil {
		s.Auth.Audit = audit.NewAuditor(log, auditedMember{s.Auth.Authorizer, s.store})
	}
	return err
}

// auditedMember implements audit.Member.
type auditedMember struct {
	*access.Authorizer
	state State
}

func (m auditedMember) Auth() *auth.State { return m.state.Auth() }

func (auditedMember) Outcome(kind audit.Type, err error) audit.Outcome {
	switch {
	case err == nil, errors.Is(err, request.ErrResponseOmitted):
		return audit.OK
	case access.IsDenial(err):
		return audit.Denied
	case errors.Is(err, replica.ErrUnknown), errors.Is(err, replica.ErrBroken),
		errors.Is(err, members.ErrTransferTimeout):
		return audit.Unknown
	case kind == audit.Admin &&
		(errors.Is(err, context.Canceled) || errors.Is(err, local.ErrTimeout) ||
			errors.Is(err, context.DeadlineExceeded) || errors.Is(err, replica.ErrStopped)):
		return audit.Unknown // it may consist of several steps
	}
	return audit.Failed
}
