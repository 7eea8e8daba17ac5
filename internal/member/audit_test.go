package member

import (
	"context"
	"fmt"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/member/audit"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/replica"
)

func TestAuditOutcomes(t *testing.T) {
	for err, want := range map[error]audit.Outcome{
		request.ErrResponseOmitted:                                 audit.OK,
		auth.ErrPermissionDenied:                                   audit.Denied,
		admission.ErrThrottled:                                     audit.Failed,
		fmt.Errorf("%w: %w", replica.ErrNotSent, context.Canceled): audit.Failed,
		fmt.Errorf("%w: %w", replica.ErrUnknown, context.Canceled): audit.Unknown,
	} {
		if got := (auditedMember{}).Outcome(audit.Write, err); got != want {
			t.Errorf("%v: got %s, want %s", err, got, want)
		}
	}
}
