package console

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/kvorum/kvorum/internal/api/rest"
	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/members"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

const (
	// adminPath is followed by the name of an action; see handler.actions.
	adminPath = dataPath + "admin/"
	// maxActionBytes limits the body of an administrative request.
	maxActionBytes = 16 << 10
)

// action decodes a request body with decode, performs the request and returns the response.
type action func(ctx context.Context, decode func(any) error) (any, error)

// actionOf returns an action that passes the decoded request to do.
func actionOf[Q, R any](do func(context.Context, *Q) (R, error)) action {
	return func(ctx context.Context, decode func(any) error) (any, error) {
		req := new(Q)
		if err := decode(req); err != nil {
			return nil, err
		}
		return do(ctx, req)
	}
}

// actions returns the administrative actions by name. All of them require the root role, and are
// rejected in read-only mode.
func (h *handler) actions() map[string]action {
	all := map[string]action{
		"member-add":             actionOf(h.addMember),
		"member-promote":         actionOf(h.promoteMember),
		"member-replace":         actionOf(h.replaceMember),
		"member-remove":          actionOf(h.removeMember),
		"leader-transfer":        actionOf(h.transferLeadership),
		"alarm-disarm":           actionOf(h.disarmAlarm),
		"compact":                actionOf(h.compact),
		"snapshot-ticket":        actionOf(h.issueSnapshotTicket),
		"quota-set":              actionOf(h.setQuota),
		"quota-delete":           actionOf(h.deleteQuota),
		"user-add":               actionOf(h.addUser),
		"user-delete":            actionOf(h.deleteUser),
		"user-passwd":            actionOf(h.changePassword),
		"user-grant-role":        actionOf(h.grantRole),
		"user-revoke-role":       actionOf(h.revokeRole),
		"role-add":               actionOf(h.addRole),
		"role-delete":            actionOf(h.deleteRole),
		"role-grant-permission":  actionOf(h.grantPermission),
		"role-revoke-permission": actionOf(h.revokePermission),
		"auth-enable":            actionOf(h.enableAuth),
		"auth-disable":           actionOf(h.disableAuth),
	}
	if h.cfg.Up != nil {
		all["fault"] = actionOf(h.injectFault)
	}
	return all
}

// serveAction returns the handler of an action whose request body has at most maxBytes. The caller
// must have been authenticated, so that anonymous clients cannot make the member read a body.
func (h *handler) serveAction(do action, maxBytes func() int64) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		if h.cfg.ReadOnly {
			failAction(w, errReadOnly)
			return
		}
		out, err := do(r.Context(), func(req any) error {
			control := http.NewResponseController(w)
			_ = control.SetReadDeadline(time.Now().Add(writeTimeout)) // fails without a connection
			body := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBytes()))
			body.DisallowUnknownFields()
			if err := body.Decode(req); err != nil {
				return badRequest("cannot read the request: " + err.Error() +
					"; send one JSON object")
			}
			_ = control.SetReadDeadline(time.Time{}) // its expiry would cancel the action
			return nil
		})
		if err != nil {
			failAction(w, err)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = terminal.PrintJSON(w, out)
	})
}

// done is the response of an action that has no result.
type done struct{}

// doneAfter discards the response of an etcd request.
func doneAfter(_ any, err error) (done, error) { return done{}, err }

// rejection is an error with an HTTP status and a machine-readable code.
type rejection struct {
	status        int
	code, message string
}

func (r *rejection) Error() string { return r.message }

func badRequest(message string) error {
	return &rejection{http.StatusBadRequest, "bad_request", message}
}

var errReadOnly = &rejection{http.StatusForbidden, "read_only",
	"this member's console is read-only: " +
		"use the kvorum command, or restart the member without --console-read-only"}

// conflicts lists the errors of actions that the cluster's current state does not allow. Other
// errors are reported as in the REST API.
var conflicts = []struct {
	err           error
	code, message string
}{
	{membership.ErrNotEnoughStarted, "not_enough_started",
		"too few started members would remain for a quorum: start or remove the members that " +
			"were added but never started"},
	{membership.ErrUnhealthy, "unhealthy",
		"the change is unsafe, because too few members have been connected for the last five " +
			"seconds: restart or remove the unreachable members, and retry"},
	{membership.ErrLearnerNotReady, "learner_not_ready",
		"the learner has not caught up with the leader: check that it is running, and retry"},
	{store.ErrMemberNotLearner, "not_learner",
		"the member is already a voter, or is promoted automatically"},
	{store.ErrMemberReplaced, "being_replaced",
		"the member is already being replaced: start or remove its replacement"},
	{store.ErrTooManyLearners, "too_many_learners",
		"the cluster has the maximum number of learners: " +
			"promote or remove one, or raise --max-learners"},
	{members.ErrBadTransferee, "not_voter", "only a voting member can become the leader"},
	{members.ErrTransferTimeout, "transfer_timeout",
		"the member did not become the leader in time: check that it is running and has caught up"},
	{store.ErrCompacted, "compacted",
		"the history up to this revision has already been compacted: choose a newer revision"},
	{store.ErrFutureRev, "future_revision",
		"the revision is a future revision: choose the current revision or an older one"},
	{auth.ErrUserAlreadyExist, "user_exists", "the user already exists: choose another name"},
	{auth.ErrRoleAlreadyExist, "role_exists", "the role already exists: choose another name"},
	{auth.ErrUserNotFound, "user_not_found", "the user does not exist"},
	{auth.ErrRoleNotFound, "role_not_found", "the role does not exist: add the role first"},
	{auth.ErrRoleNotGranted, "not_granted", "the user does not have this role"},
	{auth.ErrPermissionNotGranted, "not_granted", "the role has no permission for this key range"},
	{auth.ErrRootUserNotExist, "no_root",
		"authentication requires a user named root: add it first"},
	{auth.ErrRootRoleNotExist, "no_root",
		"authentication requires that the user root has the root role: grant the role first"},
	{auth.ErrInvalidManagement, "invalid_change",
		"the key range is empty, or the change would take the root role from the user root " +
			"while authentication is enabled"},
}

// failAction writes the error of an action.
func failAction(w http.ResponseWriter, err error) {
	if r, ok := errors.AsType[*rejection](err); ok {
		fail(w, r.status, r.code, r.message)
		return
	}
	for _, c := range conflicts {
		if errors.Is(err, c.err) {
			fail(w, http.StatusConflict, c.code, c.message)
			return
		}
	}
	rest.Fail(w, err)
}
