package access

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

// maxLoggedFailures limits the failed logins that the server log receives per second, because an
// unknown user name is rejected without a password hash and can be tried at any rate.
const maxLoggedFailures = 20

// IsLoginFailure reports whether err rejects a user name and password.
func IsLoginFailure(err error) bool {
	return errors.Is(err, auth.ErrFailed) || errors.Is(err, auth.ErrNoPasswordUser)
}

// IsDenial reports whether err rejects a caller's credentials or permissions.
func IsDenial(err error) bool {
	return err != nil && (IsLoginFailure(err) || errors.Is(err, auth.ErrPermissionDenied) ||
		errors.Is(err, auth.ErrUserEmpty) || errors.Is(err, auth.ErrInvalidToken))
}

// ExistingUser returns name if such a user exists, and "" otherwise. Logs omit other names, because
// a password is easily typed into the wrong field.
func (a *Authorizer) ExistingUser(name string) string {
	if _, err := a.store.Auth().RolesOf(name); err != nil {
		return ""
	}
	return name
}

// reportDenial passes err to Config.Denied if it is a denial, and returns it.
func (a *Authorizer) reportDenial(ctx context.Context, err error) error {
	if IsDenial(err) {
		a.denied(ctx, err)
	}
	return err
}

// failureLimiter counts the failed logins of the current second.
type failureLimiter struct {
	mu                 sync.Mutex
	second             int64
	logged, suppressed int
}

// logFailure logs a failed login with etcd's message.
func (a *Authorizer) logFailure(c auth.Client, user string) {
	l := &a.failures
	l.mu.Lock()
	if now := time.Now().Unix(); now != l.second {
		l.second, l.logged = now, 0
	}
	if l.logged == maxLoggedFailures {
		l.suppressed++
		l.mu.Unlock()
		return
	}
	l.logged++
	suppressed := l.suppressed
	l.suppressed = 0
	l.mu.Unlock()
	fields := []any{"user", a.ExistingUser(user), "remote", c.Address(), "api", c.API.String()}
	if suppressed > 0 {
		fields = append(fields, "suppressed", suppressed)
	}
	a.logger.Warn("invalid authentication was requested", fields...)
}

// The log names each unknown user once in unknownUserInterval, because a probe is denied every few
// seconds. It names at most maxUnknownUsers in that time.
const (
	unknownUserInterval = 10 * time.Minute
	maxUnknownUsers     = 100
)

// unknownUsers holds the names that were logged in the current interval.
type unknownUsers struct {
	mu     sync.Mutex
	since  time.Time
	logged map[string]bool
}

// shouldLog reports whether name is due to be logged, and records it.
func (u *unknownUsers) shouldLog(name string, now time.Time) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if now.Sub(u.since) >= unknownUserInterval {
		u.since, u.logged = now, make(map[string]bool)
	}
	if u.logged[name] || len(u.logged) == maxUnknownUsers {
		return false
	}
	u.logged[name] = true
	return true
}

// logUnknownUser logs, with etcd's message, that err denies a caller whose verified certificate or
// token names no user. The client's error cannot have the name, because clients compare its text.
func (a *Authorizer) logUnknownUser(c auth.Caller, who auth.Identity, err error) {
	denied := errors.Is(err, auth.ErrPermissionDenied) || errors.Is(err, auth.ErrUserNotFound)
	if !denied || who.User == "" || a.ExistingUser(who.User) != "" {
		return
	}
	if a.unknownUsers.shouldLog(who.User, time.Now()) {
		a.logger.Warn("cannot find a user for permission check", "user-name", who.User,
			"remote", c.Client.Address(), "hint", "unless the client is a health probe, add a "+
				"user with this name, or issue a certificate whose common name is a user")
	}
}
