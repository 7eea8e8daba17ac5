package auth

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

const (
	// maxTokenBytes is the size of the largest token that is parsed.
	maxTokenBytes = 16 << 10
	// maxKnownTokens limits the number of cached verified tokens, and maxKnownTokenBytes the size
	// of each.
	maxKnownTokens     = 4096
	maxKnownTokenBytes = 2 << 10
)

// JWT issues and verifies JSON Web Tokens with the same claims as etcd's: username, revision (the
// auth revision) and exp. A token is valid until it expires or the auth revision changes. The only
// state is a cache of recently verified tokens, because verifying a signature takes longer than
// most requests. JWT is safe for concurrent use.
type JWT struct {
	method jwt.SigningMethod
	// sign is nil if only the public key is configured.
	sign, verify any
	ttl          time.Duration
	now          func() time.Time
	parser       *jwt.Parser

	mu    sync.Mutex
	known map[string]knownToken
}

// knownToken holds the claims of a verified token.
type knownToken struct {
	identity Identity
	expires  time.Time
}

// The supported signing methods, by key type.
var (
	rsaAlgorithms  = []string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512"}
	ecAlgorithms   = []string{"ES256", "ES384", "ES512"}
	edAlgorithms   = []string{"EdDSA"}
	hmacAlgorithms = []string{"HS256", "HS384", "HS512"}
)

// NewJWT returns a JWT configured by o. It calls files to read the key files.
func NewJWT(
	o Options, files func(name string) ([]byte, error), now func() time.Time,
) (*JWT, error) {
	t := &JWT{
		method: jwt.GetSigningMethod(o.Method), ttl: o.TTL, now: now,
		known: make(map[string]knownToken),
	}
	if t.method == nil || !knownMethod(o.Method) {
		return nil, fmt.Errorf("%w: unknown sign-method %q: expected one of %v", ErrOptions,
			o.Method,
			Methods())
	}
	public, err := readKey("pub-key", o.PublicKey, files)
	if err != nil {
		return nil, err
	}
	private, err := readKey("priv-key", o.PrivateKey, files)
	if err != nil {
		return nil, err
	}
	if err := t.setKeys(public, private); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrOptions, err)
	}
	t.parser = jwt.NewParser(jwt.WithValidMethods([]string{o.Method}), jwt.WithTimeFunc(now))
	if t.sign != nil { // detect a key that does not match the method now, not at the first login
		if _, err := t.Issue(Identity{User: "probe", Revision: 1}); err != nil {
			return nil, fmt.Errorf("%w: failed to sign with %s: %w", ErrOptions, o.Method, err)
		}
	}
	return t, nil
}

func readKey(option, name string, files func(string) ([]byte, error)) ([]byte, error) {
	if name == "" {
		return nil, nil
	}
	b, err := files(name)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrOptions, option, err)
	}
	if len(b) == 0 {
		return nil, fmt.Errorf("%w: %s: %w", ErrOptions, option, &fs.PathError{
			Op: "read", Path: name, Err: fs.ErrInvalid,
		})
	}
	return b, nil
}

// parseKeyPair parses a public and a private key. Either may be nil.
func parseKeyPair[P any](
	public, private []byte, parsePublic, parsePrivate func([]byte) (P, error),
) (pub, priv P, err error) {
	if private != nil {
		if priv, err = parsePrivate(private); err != nil {
			return pub, priv, fmt.Errorf("priv-key: %w", err)
		}
	}
	if public != nil {
		if pub, err = parsePublic(public); err != nil {
			return pub, priv, fmt.Errorf("pub-key: %w", err)
		}
	}
	return pub, priv, nil
}

// setKeys parses the keys that the signing method requires, and checks that they form a pair.
func (t *JWT) setKeys(public, private []byte) error {
	if _, ok := t.method.(*jwt.SigningMethodHMAC); ok {
		if private == nil {
			return fmt.Errorf("priv-key is required for an HMAC sign-method")
		}
		t.sign, t.verify = private, private
		return nil
	}
	if public == nil && private == nil {
		return fmt.Errorf("pub-key or priv-key is required")
	}
	var pub, priv any
	var err error
	switch t.method.(type) {
	case *jwt.SigningMethodRSA, *jwt.SigningMethodRSAPSS:
		pub, priv, err = parseKeyPair(public, private,
			func(b []byte) (any, error) { return jwt.ParseRSAPublicKeyFromPEM(b) },
			func(b []byte) (any, error) { return jwt.ParseRSAPrivateKeyFromPEM(b) })
	case *jwt.SigningMethodECDSA:
		pub, priv, err = parseKeyPair(public, private,
			func(b []byte) (any, error) { return jwt.ParseECPublicKeyFromPEM(b) },
			func(b []byte) (any, error) { return jwt.ParseECPrivateKeyFromPEM(b) })
	case *jwt.SigningMethodEd25519:
		pub, priv, err = parseKeyPair(public, private,
			func(b []byte) (any, error) { return jwt.ParseEdPublicKeyFromPEM(b) },
			func(b []byte) (any, error) { return jwt.ParseEdPrivateKeyFromPEM(b) })
	}
	if err != nil {
		return err
	}
	if priv == nil {
		t.verify = pub
		return nil
	}
	own := publicOf(priv)
	if same, ok := pub.(interface{ Equal(crypto.PublicKey) bool }); pub != nil &&
		(!ok || !same.Equal(own)) {
		return fmt.Errorf("pub-key does not match priv-key")
	}
	t.sign, t.verify = priv, own
	return nil
}

func publicOf(private any) crypto.PublicKey {
	switch k := private.(type) {
	case *rsa.PrivateKey:
		return &k.PublicKey
	case *ecdsa.PrivateKey:
		return &k.PublicKey
	case ed25519.PrivateKey:
		return k.Public()
	}
	return nil
}

// Issue returns a token for an identity.
func (t *JWT) Issue(id Identity) (string, error) {
	if t.sign == nil {
		return "", ErrVerifyOnly
	}
	token := jwt.NewWithClaims(t.method, jwt.MapClaims{
		"username": id.User, "revision": id.Revision, "exp": t.now().Add(t.ttl).Unix(),
		passwordClaim: id.PasswordID,
	})
	text, err := token.SignedString(t.sign)
	if err != nil {
		return "", fmt.Errorf("failed to sign a token: %w", err)
	}
	return text, nil
}

// Known returns the identity for a token that was verified recently and has not expired.
func (t *JWT) Known(token string) (id Identity, ok bool) {
	t.mu.Lock()
	k, ok := t.known[token]
	t.mu.Unlock()
	return k.identity, ok && t.now().Before(k.expires)
}

// remember caches the claims of a verified token, provided that it has an expiration time.
func (t *JWT) remember(token string, claims jwt.Claims, id Identity) {
	expires, err := claims.GetExpirationTime()
	if err != nil || expires == nil || len(token) > maxKnownTokenBytes {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.known) >= maxKnownTokens {
		clear(t.known)
	}
	t.known[strings.Clone(token)] = knownToken{id, expires.Time}
}

// Identify verifies a token and returns its identity, or ErrInvalidToken.
func (t *JWT) Identify(token string) (Identity, error) {
	if id, ok := t.Known(token); ok {
		return id, nil
	}
	if len(token) > maxTokenBytes {
		return Identity{}, ErrInvalidToken
	}
	claims := jwt.MapClaims{}
	parsed, err := t.parser.ParseWithClaims(token, claims, func(*jwt.Token) (any, error) {
		return t.verify, nil
	})
	if err != nil || !parsed.Valid {
		return Identity{}, ErrInvalidToken
	}
	user, ok1 := claims["username"].(string)
	revision, ok2 := claims["revision"].(float64)
	if !ok1 || !ok2 || user == "" || revision < 1 || revision > 1<<53 {
		return Identity{}, ErrInvalidToken
	}
	id := Identity{User: user, Revision: uint64(revision)}
	id.PasswordID, _ = claims[passwordClaim].(string)
	t.remember(token, claims, id)
	return id, nil
}

// passwordClaim is the name of Identity.PasswordID in a token. etcd ignores it.
const passwordClaim = "password_id"

// PasswordID identifies a user's current password, or is empty if there is none. It allows no
// guessing of the password, because it does not reveal the salt of the hash.
func (s *State) PasswordID(user string) string {
	hash, _ := s.PasswordHash(user) // nil without a password
	if len(hash) == 0 {
		return ""
	}
	return fmt.Sprintf("%.16x", sha256.Sum256(hash))
}

// CheckJWT returns ErrOldRevision if a token's user may have been deleted, or may have got another
// password, since the token was issued. Other changes of users and roles leave it valid for
// administration, so that a script can make several with one token.
func (s *State) CheckJWT(id Identity) error {
	if id.Revision >= s.revision {
		return nil
	}
	if id.PasswordID == "" || id.PasswordID != s.PasswordID(id.User) {
		return ErrOldRevision
	}
	return nil
}
