package rest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/member/audit"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/replica"
)

// apiError is an error with an HTTP status and a machine-readable code.
type apiError struct {
	status  int
	code    string
	message string
}

func (f *apiError) Error() string { return f.message }

func badRequest(format string, args ...any) error {
	return &apiError{http.StatusBadRequest, "bad_request", fmt.Sprintf(format, args...)}
}

var preconditionFailed = &apiError{
	http.StatusPreconditionFailed, "precondition_failed",
	"the key does not satisfy the If-Match or If-None-Match condition",
}

const noQuorum = "no quorum answered in time; check with \"kvorum status\" that a majority of " +
	"the members is running and connected, or add ?stale to read possibly outdated data"

// table maps errors to an HTTP status, a code and a message with a remedy. The first matching row
// wins. An error without a row is returned as 500. The console matches the start of the "no leader"
// and "no quorum answered in time;" messages.
var table = []struct {
	err error
	apiError
}{
	{
		store.ErrCompacted,
		apiError{
			http.StatusGone, "compacted",
			"the requested revision has been compacted: use a newer revision, or omit rev to " +
				"read the current one",
		},
	},
	{
		store.ErrFutureRev,
		apiError{
			http.StatusBadRequest, "future_revision",
			"the requested revision is a future revision: omit rev to read the current one",
		},
	},
	{
		admission.ErrThrottled,
		apiError{
			http.StatusTooManyRequests, "throttled",
			"this client exceeds its rate limit or its fair share of an overloaded cluster: " +
				"retry with backoff",
		},
	},
	{
		audit.ErrUnavailable,
		apiError{http.StatusServiceUnavailable, "audit_log", audit.ErrUnavailable.Error()},
	},
	{
		admission.ErrTooManyLeases,
		apiError{http.StatusTooManyRequests, "overloaded", admission.ErrTooManyLeases.Error()},
	},
	{
		budget.ErrExhausted,
		apiError{http.StatusTooManyRequests, "overloaded", budget.ErrExhausted.Error()},
	},
	{
		space.ErrDiskFull,
		apiError{http.StatusInsufficientStorage, "no_space", space.ErrDiskFull.Error()},
	},
	{
		admission.ErrOutOfMemory,
		apiError{http.StatusInsufficientStorage, "no_memory", admission.ErrOutOfMemory.Error()},
	},
	{
		admission.ErrDeleteTooLarge,
		apiError{http.StatusInsufficientStorage, "no_memory", admission.ErrDeleteTooLarge.Error()},
	},
	{
		admission.ErrLeaseTooLarge,
		apiError{http.StatusInsufficientStorage, "no_memory", admission.ErrLeaseTooLarge.Error()},
	},
	{
		budget.ErrTooLarge,
		apiError{http.StatusRequestEntityTooLarge, "too_large", budget.ErrTooLarge.Error()},
	},
	{store.ErrEmptyKey, apiError{http.StatusBadRequest, "bad_request", "key is not provided"}},
	{
		auth.ErrUserEmpty,
		apiError{
			http.StatusUnauthorized, "unauthenticated",
			"authentication is enabled: send an Authorization header with a Bearer token or " +
				"Basic credentials",
		},
	},
	{
		auth.ErrInvalidToken,
		apiError{
			http.StatusUnauthorized, "unauthenticated",
			"the token is invalid or has expired: authenticate again",
		},
	},
	{
		auth.ErrOldRevision,
		apiError{
			http.StatusUnauthorized, "unauthenticated",
			"users or roles have changed since the request was authenticated: authenticate again " +
				"and retry",
		},
	},
	{
		auth.ErrFailed,
		apiError{http.StatusUnauthorized, "unauthenticated", "invalid user name or password"},
	},
	{
		auth.ErrNoPasswordUser,
		apiError{http.StatusUnauthorized, "unauthenticated", "invalid user name or password"},
	},
	{
		auth.ErrPermissionDenied,
		apiError{
			http.StatusForbidden, "permission_denied",
			"permission denied: grant the user a role that has this permission",
		},
	},
	{
		auth.ErrUserNotFound,
		apiError{
			http.StatusForbidden, "permission_denied",
			"permission denied: grant the user a role that has this permission",
		},
	},
	{
		auth.ErrBusy,
		apiError{
			http.StatusTooManyRequests, "overloaded",
			"too many password checks are in progress: retry later, or use a token",
		},
	},
	{
		store.ErrMemberNotFound,
		apiError{
			http.StatusNotFound, "member_not_found",
			"member not found: run \"kvorum member list\" to see the member IDs",
		},
	},
	{
		replica.ErrNotMember,
		apiError{
			http.StatusNotFound, "member_not_found",
			"member not found: run \"kvorum member list\" to see the member IDs",
		},
	},
	{
		store.ErrMemberExists,
		apiError{
			http.StatusConflict, "member_exists",
			"a member with this ID already exists: " +
				"run \"kvorum member list\" to see the IDs in use",
		},
	},
	{
		store.ErrMemberRemoved,
		apiError{
			http.StatusConflict, "member_removed",
			"this ID belongs to a removed member and cannot be reused: choose another ID",
		},
	},
	{
		store.ErrPeerURLExists,
		apiError{
			http.StatusConflict, "peer_url_exists",
			"another member already uses this peer URL: run \"kvorum member list\" to see the " +
				"peer URLs",
		},
	},
	{replica.ErrNoVoters, apiError{
		http.StatusConflict, "no_voters", "the change would leave the cluster without a voting member",
	}},
	{
		replica.ErrNotStarted,
		apiError{
			http.StatusConflict, "not_started",
			"the change would make a member a voter before it has started: " +
				"start the member and retry",
		},
	},
	{
		replica.ErrReconfiguring,
		apiError{
			http.StatusConflict, "changing",
			"another membership change is in progress: retry later",
		},
	},
	{
		replica.ErrConfigChanged,
		apiError{http.StatusConflict, "changed", "the cluster membership changed concurrently: retry"},
	},
	{
		replica.ErrTooManyMembers,
		apiError{
			http.StatusConflict, "too_many_members", "the cluster already has the maximum number of members",
		},
	},
	{
		membership.ErrBadURLs,
		apiError{http.StatusBadRequest, "bad_request", "invalid peer URL: expected http://host:port"},
	},
	{
		request.ErrRequestTooLarge,
		apiError{
			http.StatusRequestEntityTooLarge, "too_large",
			"the request is too large: " +
				"split the value, or start the members with a larger --max-request-bytes",
		},
	},
	{
		replica.ErrTooLarge,
		apiError{
			http.StatusRequestEntityTooLarge, "too_large",
			"the request is too large: " +
				"split the value, or start the members with a larger --max-request-bytes",
		},
	},
	{
		replica.ErrOverloaded,
		apiError{
			http.StatusTooManyRequests, "overloaded",
			"too many requests are queued on this member: retry later",
		},
	},
	{
		store.ErrNoSpace,
		apiError{
			http.StatusInsufficientStorage, "no_space",
			"database space quota exceeded; nothing was written: raise --quota-backend-bytes, " +
				health.OrCompact + ", then run \"kvorum alarm disarm\"; " +
				"\"kvorum cluster update\" raises the quota of a logical cluster",
		},
	},
	{
		store.ErrQuotaNotFound,
		apiError{http.StatusNotFound, "quota_not_found", store.ErrQuotaNotFound.Error()},
	},
	{
		store.ErrTooManyQuotas,
		apiError{
			http.StatusConflict, "too_many_quotas",
			store.ErrTooManyQuotas.Error() + ": delete one first",
		},
	},
	{
		store.ErrFeatureLevel,
		apiError{
			http.StatusConflict, "feature_level",
			store.ErrFeatureLevel.Error() +
				": upgrade all members and run them without --hold-upgrade",
		},
	},
	{
		store.ErrCorrupt,
		apiError{
			http.StatusServiceUnavailable, "corrupt",
			"data inconsistency between members: writes are rejected and the affected member " +
				"serves no requests; run \"kvorum alarm list\" to identify it",
		},
	},
	{
		replica.ErrUnknown,
		apiError{
			http.StatusServiceUnavailable, "unknown",
			"no quorum answered in time: the request may have been applied, or may be applied " +
				"later; read the key before you retry",
		},
	},
	{
		store.ErrDamaged,
		apiError{
			http.StatusServiceUnavailable, "unreadable",
			"this member's database is corrupt or unreadable: use another member",
		},
	},
	{
		access.ErrUnconfirmed,
		apiError{http.StatusServiceUnavailable, "no_leader", access.ErrUnconfirmed.Error()},
	},
	{
		local.ErrJoining,
		apiError{http.StatusServiceUnavailable, "no_leader", local.ErrJoining.Error()},
	},
	{
		replica.ErrNoLeader,
		apiError{
			http.StatusServiceUnavailable, "no_leader",
			"no leader: the request was not applied; check with \"kvorum status\" that a " +
				"majority of the members is running and connected, or add ?stale to read " +
				"possibly outdated data",
		},
	},
	{
		replica.ErrNotSent,
		apiError{
			http.StatusServiceUnavailable, "timeout",
			"the request timed out before it was proposed: it was not applied",
		},
	},
	{
		replica.ErrStopped,
		apiError{
			http.StatusServiceUnavailable, "stopped",
			"this member is shutting down: retry on another member",
		},
	},
	{
		store.ErrClosed,
		apiError{
			http.StatusServiceUnavailable, "stopped",
			"this member is shutting down: retry on another member",
		},
	},
	{replica.ErrTimedOut, apiError{http.StatusServiceUnavailable, "timeout", noQuorum}},
	{local.ErrTimeout, apiError{http.StatusServiceUnavailable, "timeout", noQuorum}},
	{context.DeadlineExceeded, apiError{http.StatusServiceUnavailable, "timeout", noQuorum}},
}

// toAPIError converts err to the error that the client receives.
func toAPIError(err error) *apiError {
	if f, ok := errors.AsType[*apiError](err); ok {
		return f
	}
	for i := range table {
		if errors.Is(err, table[i].err) {
			return &table[i].apiError
		}
	}
	if errors.Is(err, store.ErrQuotaExceeded) {
		remedy := `delete keys under the prefix, or raise its limit with "kvorum quota update"`
		if errors.Is(err, admission.ErrHistoryShare) {
			remedy = `run "kvorum compact", or raise the storage quota`
		}
		return &apiError{
			http.StatusInsufficientStorage, "quota_exceeded",
			err.Error() + "; nothing was written: " + remedy,
		}
	}
	if errors.Is(err, store.ErrInvalidQuota) {
		return &apiError{http.StatusBadRequest, "bad_request", err.Error()}
	}
	if errors.Is(err, engine.ErrAfterCutover) {
		return &apiError{http.StatusConflict, "after_cutover", err.Error()}
	}
	return &apiError{http.StatusInternalServerError, "internal", err.Error()}
}

// fail writes err as a JSON response: {"error": code, "message": text}.
func (c *call) fail(err error) {
	// Respond even if the context was canceled. A client that has half-closed its connection may
	// still be reading, and would take an empty response for success.
	f := toAPIError(err)
	if f.status == http.StatusServiceUnavailable {
		setLeader(c.ResponseWriter, c.member)
		// Some clients retry automatically on Retry-After, so send it only if a retry is safe.
		method := c.request.Method
		if method == http.MethodGet || method == http.MethodHead || !f.outcomeUnknown() {
			c.Header().Set("Retry-After", "1")
		}
	}
	if f.status == http.StatusTooManyRequests { // the request was not applied
		c.Header().Set("Retry-After", "1")
	}
	writeError(c.ResponseWriter, f)
}

// outcomeUnknown reports whether a write may have been applied despite the error.
func (f *apiError) outcomeUnknown() bool { return f.code == "unknown" || f.message == noQuorum }

// Fail writes an error returned by a member as an HTTP error response.
func Fail(w http.ResponseWriter, err error) { writeError(w, toAPIError(err)) }

// setLeader adds a header with the leader's name and client URLs, if the leader is known.
func setLeader(w http.ResponseWriter, m *Member) {
	if leader, ok := m.Local.Leader(); ok {
		w.Header().Set("X-Kvorum-Leader",
			strings.Join(append([]string{leader.Name}, leader.ClientURLs...), " "))
	}
}

func writeError(w http.ResponseWriter, f *apiError) {
	h := w.Header()
	h.Del("ETag")
	h.Set("Content-Type", "application/json")
	if f.status == http.StatusUnauthorized {
		h.Set("WWW-Authenticate", `Basic realm="kvorum"`)
	}
	w.WriteHeader(f.status)
	_ = terminal.PrintJSON(w, map[string]string{"error": f.code, "message": f.message})
}
