package singlelock

import "context"

type markKey struct{}

// Mark returns the context to pass to session.Open.
func Mark(ctx context.Context) context.Context { return context.WithValue(ctx, markKey{}, true) }

// IsMarked reports whether ctx is derived from a result of Mark.
func IsMarked(ctx context.Context) bool { return ctx.Value(markKey{}) != nil }
