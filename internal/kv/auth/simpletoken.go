package auth

import (
	"container/list"
	"crypto/rand"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	// DefaultTokenTTL is the default lifetime of a token, as in etcd. It runs from the last use of
	// a simple token, and from the creation of a JWT.
	DefaultTokenTTL = 5 * time.Minute
	// maxSimpleTokens limits the number of simple tokens on a member. At the limit, the least
	// recently used token is evicted.
	maxSimpleTokens = 1 << 18
	// A member remembers at least maxRevokedTokens revoked tokens, and at most twice as many.
	maxRevokedTokens = 1 << 15
	// expireStep is the maximum number of expired tokens that are removed when a token is added.
	expireStep = 64
	// tokenPrefixLetters is the length of the random prefix of a simple token. With an alphabet of
	// 52 letters, it has 91 bits of entropy.
	tokenPrefixLetters = 16
	letters            = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
)

// SimpleTokens is the set of simple tokens that are valid on this member. Every member receives the
// same tokens through the Raft log, but expires and evicts them independently; the client then
// authenticates again. SimpleTokens is safe for concurrent use and never blocks.
type SimpleTokens struct {
	ttl       time.Duration
	maxTokens int
	now       func() time.Time

	mu     sync.Mutex
	tokens map[string]*list.Element
	// used lists the *simpleToken values, most recently used first. All tokens have the same TTL,
	// so they expire from the back.
	used list.List
	// revoked and revokedEarlier hold the tokens that were revoked, as opposed to expired. Only
	// revocation ends the streams that were opened with a token.
	revoked, revokedEarlier map[string]bool
}

type simpleToken struct {
	token, user string
	expires     time.Time
	final       bool // using the token does not extend it
}

// NewSimpleTokens returns an empty set. A ttl of 0 or less selects DefaultTokenTTL.
func NewSimpleTokens(ttl time.Duration, now func() time.Time) *SimpleTokens {
	if ttl <= 0 {
		ttl = DefaultTokenTTL
	}
	return &SimpleTokens{
		ttl: ttl, maxTokens: maxSimpleTokens, now: now, tokens: make(map[string]*list.Element),
	}
}

// NewTokenPrefix returns the random prefix of a new simple token. The state machine appends the
// index of the Raft entry.
func NewTokenPrefix() string {
	var out strings.Builder
	buf := make([]byte, 2*tokenPrefixLetters)
	for out.Len() < tokenPrefixLetters {
		_, _ = rand.Read(buf) // never fails
		for _, b := range buf {
			// Rejection sampling makes all letters equally likely.
			if b < 4*byte(len(letters)) && out.Len() < tokenPrefixLetters {
				out.WriteByte(letters[int(b)%len(letters)])
			}
		}
	}
	return out.String()
}

// TokenIndex returns the index of the Raft entry that created a simple token. ok is false if the
// token is malformed.
func TokenIndex(token string) (index uint64, ok bool) {
	prefix, number, found := strings.Cut(token, ".")
	if !found || len(prefix) != tokenPrefixLetters || strings.Trim(prefix, letters) != "" {
		return 0, false
	}
	index, err := strconv.ParseUint(number, 10, 64)
	return index, err == nil && number == strconv.FormatUint(index, 10)
}

// Apply applies the token changes that committed commands produced.
func (t *SimpleTokens) Apply(changes []TokenChange) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range changes {
		switch {
		case c.DropAll:
			t.dropAllLocked()
		case c.DropUser != "", c.ExpireUser != "":
			for _, e := range t.tokens {
				switch st := e.Value.(*simpleToken); st.user {
				case c.DropUser:
					t.revokeLocked(st.token)
				case c.ExpireUser:
					t.removeLocked(e)
				}
			}
		case c.Revoke != "":
			t.revokeLocked(c.Revoke)
		default:
			t.addLocked(c.Token, c.User)
		}
	}
}

func (t *SimpleTokens) revokeLocked(token string) {
	if e := t.tokens[token]; e != nil {
		t.removeLocked(e)
	}
	if t.revoked == nil || len(t.revoked) >= maxRevokedTokens {
		t.revoked, t.revokedEarlier = make(map[string]bool), t.revoked
	}
	t.revoked[token] = true
}

// Revoked reports whether a token was recently revoked: by signing out, by a password change, or
// by the deletion of its user.
func (t *SimpleTokens) Revoked(token string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.revoked[token] || t.revokedEarlier[token]
}

// DropAll removes all tokens.
func (t *SimpleTokens) DropAll() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.dropAllLocked()
}

// Expire removes the tokens up to a Raft index. All others expire after the grace period at the
// latest, even if they are used.
func (t *SimpleTokens) Expire(upTo uint64, grace time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	end := t.now().Add(grace)
	for token, e := range t.tokens {
		index, _ := TokenIndex(token) // 0 if it is malformed
		if index <= upTo {
			t.removeLocked(e)
			continue
		}
		st := e.Value.(*simpleToken)
		st.final = true
		if end.Before(st.expires) {
			st.expires = end
		}
	}
}

func (t *SimpleTokens) dropAllLocked() {
	t.tokens = make(map[string]*list.Element)
	t.used.Init()
}

func (t *SimpleTokens) addLocked(token, user string) {
	now := t.now()
	for range expireStep {
		e := t.used.Back()
		if e == nil || now.Before(e.Value.(*simpleToken).expires) {
			break
		}
		t.removeLocked(e)
	}
	if old := t.tokens[token]; old != nil {
		t.removeLocked(old)
	}
	if len(t.tokens) >= t.maxTokens {
		t.removeLocked(t.used.Back())
	}
	t.tokens[token] = t.used.PushFront(&simpleToken{
		token: token, user: user, expires: now.Add(t.ttl),
	})
}

func (t *SimpleTokens) removeLocked(e *list.Element) {
	t.used.Remove(e)
	delete(t.tokens, e.Value.(*simpleToken).token)
}

// User returns the user that a token belongs to, and normally resets the token's TTL.
func (t *SimpleTokens) User(token string) (string, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.tokens[token]
	if e == nil {
		return "", false
	}
	st, now := e.Value.(*simpleToken), t.now()
	if !now.Before(st.expires) {
		t.removeLocked(e)
		return "", false
	}
	if !st.final {
		st.expires = now.Add(t.ttl)
		t.used.MoveToFront(e)
	}
	return st.user, true
}

// IsReplayed reports whether a token is valid only for the grace period of Expire.
func (t *SimpleTokens) IsReplayed(token string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.tokens[token]
	return e != nil && e.Value.(*simpleToken).final
}

// Len returns the number of tokens, including expired ones that have not been removed yet.
func (t *SimpleTokens) Len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.tokens)
}
