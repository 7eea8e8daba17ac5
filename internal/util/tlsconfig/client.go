package tlsconfig

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"time"
)

// ErrExpired is returned, wrapped, by a handshake for which the client certificate is too old.
var ErrExpired = errors.New("expired")

// Client returns a function that provides the TLS configuration for each new outgoing connection.
// It reads all files up front, and its errors name the file.
func (o Options) Client() (func() *tls.Config, error) {
	if err := o.Check(); err != nil {
		return nil, err
	}
	certFile, keyFile := o.CertFile, o.KeyFile
	if o.ClientCertFile != "" {
		certFile, keyFile = o.ClientCertFile, o.ClientKeyFile
	}
	cfg := o.base()
	cfg.ServerName = o.ServerName
	cfg.InsecureSkipVerify = o.InsecureSkipVerify || o.SelfSigned //nolint:gosec // opt-in
	if certFile != "" {
		own := pair(certFile, keyFile, o.logger())
		if _, err := own.get(); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrOptions, err)
		}
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			certificate, err := own.get()
			// Report an expired client certificate here. The server would reject it after the
			// handshake, and the client would often see only a broken pipe.
			if err == nil && certificate.Leaf != nil &&
				time.Now().After(certificate.Leaf.NotAfter) {
				err = fmt.Errorf("the client certificate %s %w at %s: renew it",
					certFile, ErrExpired, certificate.Leaf.NotAfter.Format(time.RFC3339))
				return nil, certificateError{err}
			}
			return certificate, err
		}
	}
	if !cfg.InsecureSkipVerify {
		v, err := newVerifier(o)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrOptions, err)
		}
		cfg.VerifyConnection = func(state tls.ConnectionState) error {
			if err := v.verify(context.Background(), state, nil); err != nil {
				return certificateError{err}
			}
			return nil
		}
	}
	var trusted *cached[*x509.CertPool]
	switch {
	case o.TrustedCAFile != "":
		trusted = caPool(o.TrustedCAFile, o.logger())
	case o.AddedCAFile != "":
		trusted = caPoolWithSystem(o.AddedCAFile, o.logger())
	default:
		return cfg.Clone, nil
	}
	if _, err := trusted.get(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrOptions, err)
	}
	return func() *tls.Config {
		now := cfg.Clone()
		now.RootCAs, _ = trusted.get() // on error, returns the last valid pool
		return now
	}, nil
}

// OnVerified changes a result of Options.Client, so that it reports the chain of a server that has
// passed all checks.
func OnVerified(cfg *tls.Config, report func(chain []*x509.Certificate)) *tls.Config {
	verify := cfg.VerifyConnection
	if verify == nil { // the server is not verified
		return cfg
	}
	cfg.VerifyConnection = func(state tls.ConnectionState) error {
		if err := verify(state); err != nil {
			return err
		}
		report(state.PeerCertificates)
		return nil
	}
	return cfg
}

// FailingClient returns client configurations whose handshakes all fail with err.
func FailingClient(err error) func() *tls.Config {
	return func() *tls.Config {
		return &tls.Config{
			InsecureSkipVerify: true, //nolint:gosec // VerifyConnection rejects every server
			VerifyConnection:   func(tls.ConnectionState) error { return certificateError{err} },
		}
	}
}

// Sniff reports whether the server on conn uses TLS, and returns an error if its certificate is
// outside its validity period. It needs no credentials, and sends no data.
func Sniff(ctx context.Context, conn net.Conn) (secure bool, err error) {
	_ = tls.Client(conn, &tls.Config{ // the server may reject this client afterward
		InsecureSkipVerify: true, //nolint:gosec // the connection is not used
		VerifyConnection: func(state tls.ConnectionState) error {
			secure = true
			if leaf := state.PeerCertificates[0]; !isSelfIssued(leaf) { // see Options.SelfSigned
				err = checkValidity(leaf, time.Now())
			}
			return nil
		},
	}).HandshakeContext(ctx)
	return secure, err
}
