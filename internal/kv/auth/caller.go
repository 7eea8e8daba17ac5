package auth

import "context"

// Caller holds the unverified credentials that an API handler found in a request, and the
// connection on which the request arrived. The zero Caller is anonymous.
type Caller struct {
	// Token is the auth token as it was sent. It is valid if HasToken is set.
	Token string
	// User and Password come from HTTP Basic authentication. They are valid if HasPassword is set.
	User, Password string
	// CommonName is the CN of a client certificate that TLS has verified.
	CommonName string
	Client     Client

	HasToken, HasPassword bool
	internal              bool
}

type callerKey struct{}

// WithCaller returns a context that carries the caller's credentials. API handlers call it once per
// request. It replaces any earlier caller, including the internal one.
func WithCaller(ctx context.Context, c Caller) context.Context {
	c.internal = false
	return context.WithValue(ctx, callerKey{}, c)
}

// WithCallerOf is like WithCaller, for APIs in which extracting the credentials is expensive. The
// given function is called only when CallerFrom needs the result.
func WithCallerOf(ctx context.Context, of func(context.Context) Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, of)
}

// Internal returns a context for requests that the server itself initiates, which run as root. API
// handlers must never use such a context for a client's request.
func Internal(ctx context.Context) context.Context {
	return context.WithValue(ctx, callerKey{}, Caller{internal: true})
}

// CallerFrom returns the caller stored in ctx, or the anonymous caller if there is none.
func CallerFrom(ctx context.Context) Caller {
	switch v := ctx.Value(callerKey{}).(type) {
	case Caller:
		return v
	case func(context.Context) Caller:
		c := v(ctx)
		c.internal = false
		return c
	}
	return Caller{}
}

// IsInternal reports whether the caller is the server itself.
func (c Caller) IsInternal() bool { return c.internal }

type routeKey struct{}

// WithRoute returns a context that carries the method and path of an HTTP request, which the audit
// log records if the request is denied.
func WithRoute(ctx context.Context, route string) context.Context {
	return context.WithValue(ctx, routeKey{}, route)
}

// RouteFrom returns the route stored in ctx, or "".
func RouteFrom(ctx context.Context) string {
	route, _ := ctx.Value(routeKey{}).(string)
	return route
}
