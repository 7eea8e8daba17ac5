package etcd

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/member/audit"
	"github.com/kvorum/kvorum/internal/member/keys"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/maintenance"
	"github.com/kvorum/kvorum/internal/member/members"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/replica"
)

// table maps errors to etcd's gRPC codes and messages. The first matching row wins, so more
// specific errors come first. An error without a row is returned as Unknown with its own message.
var table = []struct {
	err    error
	status error
}{
	// Invalid requests.
	{store.ErrEmptyKey, rpctypes.ErrGRPCEmptyKey},
	{store.ErrKeyNotFound, rpctypes.ErrGRPCKeyNotFound},
	{store.ErrValueProvided, rpctypes.ErrGRPCValueProvided},
	{store.ErrLeaseProvided, rpctypes.ErrGRPCLeaseProvided},
	{store.ErrDuplicateKey, rpctypes.ErrGRPCDuplicateKey},
	{store.ErrInvalidSortOption, rpctypes.ErrGRPCInvalidSortOption},
	{store.ErrCompacted, rpctypes.ErrGRPCCompacted},
	{store.ErrFutureRev, rpctypes.ErrGRPCFutureRev},
	{store.ErrLeaseNotFound, rpctypes.ErrGRPCLeaseNotFound},
	{store.ErrLeaseExists, rpctypes.ErrGRPCLeaseExist},
	{store.ErrLeaseTTLTooLarge, rpctypes.ErrGRPCLeaseTTLTooLarge},
	{store.ErrMemberNotFound, rpctypes.ErrGRPCMemberNotFound},
	// etcd returns this error for an empty transaction operation.
	{store.ErrInvalidRequest, rpctypes.ErrGRPCKeyNotFound},
	// A Kvorum limit that etcd does not have.
	{
		store.ErrTooDeep,
		status.Error(codes.InvalidArgument, "etcdserver: transactions are nested too deeply"),
	},

	{
		keys.ErrStreamSorted,
		status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders"),
	},

	// Rejected membership changes.
	{store.ErrMemberExists, rpctypes.ErrGRPCMemberExist},
	{store.ErrMemberRemoved, rpctypes.ErrGRPCMemberNotFound},
	{replica.ErrNotMember, rpctypes.ErrGRPCMemberNotFound},
	{store.ErrMemberNotLearner, rpctypes.ErrGRPCMemberNotLearner},
	{store.ErrPeerURLExists, rpctypes.ErrGRPCPeerURLExist},
	// Specific to Kvorum.
	{
		store.ErrMemberReplaced,
		status.Error(codes.FailedPrecondition,
			"etcdserver: member is already being replaced by another member"),
	},
	{store.ErrTooManyLearners, rpctypes.ErrGRPCTooManyLearners},
	{membership.ErrBadURLs, rpctypes.ErrGRPCMemberBadURLs},
	{membership.ErrNotEnoughStarted, notEnoughStarted},
	{replica.ErrNoVoters, notEnoughStarted},
	{membership.ErrUnhealthy, rpctypes.ErrGRPCUnhealthy},
	{membership.ErrLearnerNotReady, rpctypes.ErrGRPCLearnerNotReady},
	{replica.ErrNotStarted, rpctypes.ErrGRPCLearnerNotReady},
	// Conditional membership changes are specific to Kvorum.
	{
		replica.ErrConfigChanged,
		status.Error(codes.FailedPrecondition,
			"etcdserver: cluster membership has changed since it was read"),
	},
	// Returned only for a conditional change.
	{
		replica.ErrReconfiguring,
		status.Error(codes.FailedPrecondition,
			"etcdserver: another membership change is in progress"),
	},
	// A Kvorum limit that etcd does not have.
	{
		replica.ErrTooManyMembers,
		status.Error(codes.FailedPrecondition, "etcdserver: too many members"),
	},
	// Specific to Kvorum.
	{
		replica.ErrBadChange,
		status.Error(codes.InvalidArgument,
			"etcdserver: membership change lists a member twice or lists too many members"),
	},

	// Specific to Kvorum.
	{members.ErrManaged, status.Error(codes.FailedPrecondition, members.ErrManaged.Error())},

	// Prefix quotas are specific to Kvorum. Status handles the errors that have details.
	{
		store.ErrQuotaNotFound,
		status.Error(codes.NotFound, store.ErrQuotaNotFound.Error()+
			`: run "kvorum quota list" to see the quotas`),
	},
	{
		store.ErrTooManyQuotas,
		status.Error(codes.FailedPrecondition, store.ErrTooManyQuotas.Error()+
			`: remove one with "kvorum quota delete"`),
	},
	{
		store.ErrFeatureLevel,
		status.Error(codes.FailedPrecondition, store.ErrFeatureLevel.Error()+
			`: upgrade all members and run them without --hold-upgrade; see "kvorum status"`),
	},

	// Alarms and the Maintenance service.
	{store.ErrNoSpace, rpctypes.ErrGRPCNoSpace},
	{store.ErrCorrupt, rpctypes.ErrGRPCCorrupt},
	{store.ErrTooManyAlarms, rpctypes.ErrGRPCRequestTooManyRequests},
	// etcd panics in this case.
	{
		store.ErrUnknownAction,
		status.Error(codes.InvalidArgument, "etcdserver: unknown alarm action"),
	},
	{members.ErrNotLeader, rpctypes.ErrGRPCNotLeader},
	{members.ErrBadTransferee, rpctypes.ErrGRPCBadLeaderTransferee},
	{members.ErrTransferTimeout, status.Error(codes.Unknown, members.ErrTransferTimeout.Error())},
	{maintenance.ErrDowngradeFormat, rpctypes.ErrGRPCWrongDowngradeVersionFormat},
	{maintenance.ErrDowngradeTarget, rpctypes.ErrGRPCInvalidDowngradeTargetVersion},
	{maintenance.ErrDowngradeInProcess, rpctypes.ErrGRPCDowngradeInProcess},
	{maintenance.ErrUnknownMethod,
		status.Error(codes.Unknown, maintenance.ErrUnknownMethod.Error())},

	// Authentication, authorization, and user and role management.
	{auth.ErrRootUserNotExist, rpctypes.ErrGRPCRootUserNotExist},
	{auth.ErrRootRoleNotExist, rpctypes.ErrGRPCRootRoleNotExist},
	{auth.ErrUserAlreadyExist, rpctypes.ErrGRPCUserAlreadyExist},
	{auth.ErrUserEmpty, rpctypes.ErrGRPCUserEmpty},
	{auth.ErrUserNotFound, rpctypes.ErrGRPCUserNotFound},
	{auth.ErrRoleAlreadyExist, rpctypes.ErrGRPCRoleAlreadyExist},
	{auth.ErrRoleNotFound, rpctypes.ErrGRPCRoleNotFound},
	{auth.ErrRoleEmpty, rpctypes.ErrGRPCRoleEmpty},
	{auth.ErrFailed, rpctypes.ErrGRPCAuthFailed},
	// etcd also returns these two as Unknown.
	{auth.ErrNoPasswordUser, status.Error(codes.Unknown, auth.ErrNoPasswordUser.Error())},
	{auth.ErrVerifyOnly, status.Error(codes.Unknown, auth.ErrVerifyOnly.Error())},
	{auth.ErrPermissionNotGiven, rpctypes.ErrGRPCPermissionNotGiven},
	{auth.ErrPermissionDenied, rpctypes.ErrGRPCPermissionDenied},
	{auth.ErrRoleNotGranted, rpctypes.ErrGRPCRoleNotGranted},
	{auth.ErrPermissionNotGranted, rpctypes.ErrGRPCPermissionNotGranted},
	{auth.ErrNotEnabled, rpctypes.ErrGRPCAuthNotEnabled},
	{auth.ErrInvalidToken, rpctypes.ErrGRPCInvalidAuthToken},
	{auth.ErrOldRevision, rpctypes.ErrGRPCAuthOldRevision},
	{auth.ErrInvalidManagement, rpctypes.ErrGRPCInvalidAuthMgmt},

	// Size and rate limits.
	{admission.ErrThrottled, rpctypes.ErrGRPCRequestTooManyRequests},
	{audit.ErrUnavailable, rpctypes.ErrGRPCRequestTooManyRequests},
	{auth.ErrBusy, rpctypes.ErrGRPCRequestTooManyRequests},
	{request.ErrTooManyOps, rpctypes.ErrGRPCTooManyOps},
	{store.ErrTooManyOps, rpctypes.ErrGRPCTooManyOps},
	{request.ErrRequestTooLarge, rpctypes.ErrGRPCRequestTooLarge},
	{replica.ErrTooLarge, rpctypes.ErrGRPCRequestTooLarge},
	{replica.ErrOverloaded, rpctypes.ErrGRPCRequestTooManyRequests},
	{budget.ErrExhausted, rpctypes.ErrGRPCRequestTooManyRequests},
	{space.ErrDiskFull, status.Error(codes.ResourceExhausted, space.ErrDiskFull.Error())},
	{
		admission.ErrOutOfMemory,
		status.Error(codes.ResourceExhausted, admission.ErrOutOfMemory.Error()),
	},
	{
		admission.ErrDeleteTooLarge,
		status.Error(codes.ResourceExhausted, admission.ErrDeleteTooLarge.Error()),
	},
	{
		admission.ErrLeaseTooLarge,
		status.Error(codes.ResourceExhausted, admission.ErrLeaseTooLarge.Error()),
	},
	{
		admission.ErrTooManyLeases,
		status.Error(codes.ResourceExhausted, admission.ErrTooManyLeases.Error()),
	},
	{budget.ErrTooLarge, status.Error(codes.ResourceExhausted, budget.ErrTooLarge.Error())},

	// The request was applied, but its response was omitted. The gRPC code Unknown is safe here,
	// because no client treats it as a rejection or retries on it.
	{request.ErrResponseOmitted, status.Error(codes.Unknown, request.ErrResponseOmitted.Error())},

	// The cluster is unavailable. The request was rejected, or its outcome is unknown.
	{context.Canceled, rpctypes.ErrGRPCCanceled},
	{replica.ErrUnknown, rpctypes.ErrGRPCTimeout},
	{store.ErrDamaged, status.Error(codes.Unavailable,
		"this member's database is corrupt or unreadable: use another member")},
	{access.ErrUnconfirmed, status.Error(codes.Unavailable, access.ErrUnconfirmed.Error())},
	{local.ErrJoining, status.Error(codes.Unavailable, local.ErrJoining.Error())},
	{replica.ErrNoLeader, rpctypes.ErrGRPCNoLeader},
	{store.ErrLeaderChanged, rpctypes.ErrGRPCLeaderChanged},
	{replica.ErrStopped, rpctypes.ErrGRPCStopped},
	{store.ErrClosed, rpctypes.ErrGRPCStopped},
	{local.ErrTimeout, rpctypes.ErrGRPCTimeout},
	{context.DeadlineExceeded, rpctypes.ErrGRPCDeadlineExceeded},
	{replica.ErrTimedOut, rpctypes.ErrGRPCTimeout},
	{replica.ErrNotSent, rpctypes.ErrGRPCTimeout},
}

// notEnoughStarted has etcd's message and, as in etcd, the code Unknown.
var notEnoughStarted = status.Error(codes.Unknown,
	"etcdserver: re-configuration failed due to not enough started members")

// Status converts err to a gRPC status with etcd's code and message. Other APIs use it to report
// errors as etcd does.
func Status(err error) error {
	if err == nil {
		return nil
	}
	// The cause is about the archive or its temporary copy, so the table would misreport it.
	if errors.Is(err, keys.ErrArchiveRead) {
		return status.Error(codes.Unavailable, err.Error())
	}
	for _, row := range table {
		if errors.Is(err, row.err) {
			return row.status
		}
	}
	if errors.Is(err, store.ErrQuotaExceeded) {
		return quotaExceeded(err)
	}
	if errors.Is(err, store.ErrInvalidQuota) || errors.Is(err, request.ErrInvalidDryRun) {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	if errors.Is(err, keys.ErrNoHistory) {
		return status.Error(codes.OutOfRange, err.Error())
	}
	if errors.Is(err, engine.ErrAfterCutover) {
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	if s, ok := status.FromError(err); ok {
		return s.Err()
	}
	return status.Error(codes.Unknown, err.Error())
}

// respond converts a member's result to the return values of a unary gRPC method.
func respond[R any](resp *R, err error) (*R, error) {
	if err != nil {
		return nil, Status(err)
	}
	return resp, nil
}
