package console

import (
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/kvorum/kvorum/internal/api/rest"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

const (
	signInPath  = dataPath + "sign-in"
	signOutPath = dataPath + "sign-out"
	// maxSessionBytes limits the body of a sign-in or sign-out request.
	maxSessionBytes = 16 << 10
)

// sessionRequest is the body of a sign-in request (Name and Password) or a sign-out request
// (Token).
type sessionRequest struct{ Name, Password, Token string }

// serveSignIn exchanges a password for a token that can be revoked.
func (h *handler) serveSignIn(w http.ResponseWriter, r *http.Request, req sessionRequest) {
	token, err := h.member.Accounts.SignIn(r.Context(), req.Name, req.Password)
	switch {
	case errors.Is(err, auth.ErrNotEnabled):
		fail(w, http.StatusBadRequest, "bad_request",
			"authentication is not enabled: send requests without a token")
	case err != nil:
		rest.Fail(w, err)
	default:
		_ = terminal.PrintJSON(w, map[string]string{"token": token})
	}
}

// serveSignOut revokes a token on all members.
func (h *handler) serveSignOut(w http.ResponseWriter, r *http.Request, req sessionRequest) {
	err := h.member.Accounts.SignOut(r.Context(), req.Token)
	switch {
	case errors.Is(err, access.ErrNotRevocable):
		fail(w, http.StatusBadRequest, "bad_request",
			err.Error()+`: send {"token": ...} with a token from `+signInPath)
	case err != nil:
		rest.Fail(w, err)
	default:
		_ = terminal.PrintJSON(w, struct{}{})
	}
}

// withSessionRequest returns a handler that decodes the JSON request body and passes it to serve.
func withSessionRequest(
	serve func(http.ResponseWriter, *http.Request, sessionRequest),
) http.Handler {
	return rest.WithCaller(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(writeTimeout))
		var req sessionRequest
		body := http.MaxBytesReader(w, r.Body, maxSessionBytes)
		if err := json.NewDecoder(body).Decode(&req); err != nil {
			fail(w, http.StatusBadRequest, "bad_request",
				"cannot read the request: "+err.Error()+"; send one JSON object")
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Cache-Control", "no-store")
		serve(w, r, req)
	}))
}
