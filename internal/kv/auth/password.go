package auth

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"

	"golang.org/x/crypto/bcrypt"
)

const (
	// DefaultBcryptCost is the same as etcd's default.
	DefaultBcryptCost = bcrypt.DefaultCost
	// maxKnownPasswords limits the number of cached verified passwords for HTTP Basic
	// authentication.
	maxKnownPasswords = 1024
	// maxPasswordBytes is bcrypt's limit. A comparison ignores further bytes.
	maxPasswordBytes = 72
)

// AdmitPassword waits until a call of bcrypt, which is deliberately slow, may run. hash identifies
// the user, and is nil for a new password. Unless it returns an error, a call of end must follow.
type AdmitPassword func(ctx context.Context, hash []byte) (end func(), err error)

// Passwords hashes and compares passwords. It is safe for concurrent use.
type Passwords struct {
	cost  int
	admit AdmitPassword

	mu     sync.Mutex
	secret [32]byte
	// known caches verified passwords. It maps an HMAC of the user name and password to the bcrypt
	// hash that the password matched.
	known map[[sha256.Size]byte][]byte
}

// NewPasswords returns a Passwords with the given bcrypt cost. As in etcd, a cost that is out of
// range selects DefaultBcryptCost.
func NewPasswords(cost int, admit AdmitPassword) *Passwords {
	if cost < bcrypt.MinCost || cost > bcrypt.MaxCost {
		cost = DefaultBcryptCost
	}
	p := &Passwords{cost: cost, admit: admit, known: make(map[[sha256.Size]byte][]byte)}
	_, _ = rand.Read(p.secret[:]) // never fails
	return p
}

// Hash returns the bcrypt hash of a password. It rejects passwords longer than 72 bytes.
func (p *Passwords) Hash(ctx context.Context, password string) ([]byte, error) {
	end, err := p.admit(ctx, nil)
	if err != nil {
		return nil, err
	}
	defer end()
	return bcrypt.GenerateFromPassword([]byte(password), p.cost)
}

// Compare returns ErrFailed if the password does not match the hash.
func (p *Passwords) Compare(ctx context.Context, hash []byte, password string) error {
	end, err := p.admit(ctx, hash)
	if err != nil {
		return err
	}
	defer end()
	if err := bcrypt.CompareHashAndPassword(hash, []byte(password)); err != nil {
		if errors.Is(err, bcrypt.ErrMismatchedHashAndPassword) {
			return ErrFailed
		}
		return fmt.Errorf("%w: %w", ErrFailed, err)
	}
	return nil
}

// IsCurrent reports whether Hash could have returned hash for the password. It is admitted as Hash
// is, so that a flood of logins cannot delay a password change, and returns false if that fails.
func (p *Passwords) IsCurrent(ctx context.Context, hash []byte, password string) bool {
	cost, _ := bcrypt.Cost(hash) // 0 for a malformed hash
	if cost != p.cost || len(password) > maxPasswordBytes {
		return false
	}
	end, err := p.admit(ctx, nil)
	if err != nil {
		return false
	}
	defer end()
	return bcrypt.CompareHashAndPassword(hash, []byte(password)) == nil
}

// CompareCached is like Compare, for clients that send their password with every request. A match
// is cached until the user's hash changes.
func (p *Passwords) CompareCached(
	ctx context.Context, user string, hash []byte, password string,
) error {
	if p.Known(user, hash, password) {
		return nil
	}
	if err := p.Compare(ctx, hash, password); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.known) >= maxKnownPasswords {
		clear(p.known)
	}
	p.known[p.digest(user, password)] = bytes.Clone(hash)
	return nil
}

// Known reports whether CompareCached has already verified this password. It never waits for
// bcrypt.
func (p *Passwords) Known(user string, hash []byte, password string) bool {
	key := p.digest(user, password)
	p.mu.Lock()
	defer p.mu.Unlock()
	right := p.known[key]
	return right != nil && bytes.Equal(right, hash)
}

func (p *Passwords) digest(user, password string) (out [sha256.Size]byte) {
	h := hmac.New(sha256.New, p.secret[:])
	fmt.Fprintf(h, "%d:%s%s", len(user), user, password)
	copy(out[:], h.Sum(nil))
	return out
}
