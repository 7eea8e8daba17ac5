package rest

import (
	"context"
	"net/http"
	"strings"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

// WithCaller adds the request's credentials to its context: the Authorization header (a token with
// or without "Bearer", or Basic credentials) and the client certificate.
func WithCaller(handler http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx := auth.WithRoute(r.Context(), r.Method+" "+r.URL.Path)
		handler.ServeHTTP(w, r.WithContext(auth.WithCaller(ctx, CallerOf(r))))
	})
}

// consolePath is the URL prefix of the web console, whose handlers also use WithCaller.
const consolePath = "/console/"

// CallerOf returns the credentials and the client of a request. It ignores forwarding headers such
// as X-Forwarded-For, which any client can set.
func CallerOf(r *http.Request) auth.Caller {
	api := auth.REST
	if strings.HasPrefix(r.URL.Path, consolePath) {
		api = auth.Console
	}
	c := auth.Caller{CommonName: auth.CommonNameOf(r.TLS)}
	c.Client = auth.NewClient(api, r.RemoteAddr, c.CommonName)
	if user, password, ok := r.BasicAuth(); ok {
		c.User, c.Password, c.HasPassword = user, password, true
		return c
	}
	if text := r.Header.Get("Authorization"); text != "" {
		kind, token, found := strings.Cut(text, " ")
		if !found || !strings.EqualFold(kind, "Bearer") {
			token = text
		}
		c.Token, c.HasToken = strings.TrimSpace(token), true
	}
	return c
}

// OnlyRoot restricts handler to callers with the root role. While authentication is disabled, it
// admits all callers.
func OnlyRoot(m interface {
	RequireAdmin(
		context.Context,
	) error
}, handler http.Handler) http.Handler {
	return WithCaller(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := m.RequireAdmin(r.Context()); err != nil {
			writeError(w, toAPIError(err))
			return
		}
		handler.ServeHTTP(w, r)
	}))
}
