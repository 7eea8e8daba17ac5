package tlsconfig

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// Server returns a server configuration that includes all checks and can be shared by listeners. It
// reads all files up front, and its errors name the file.
func (o Options) Server() (*tls.Config, error) {
	if err := o.Check(); err != nil {
		return nil, err
	}
	if !o.HasCertificate() {
		return nil, fmt.Errorf("%w: no certificate is configured", ErrOptions)
	}
	if len(o.AllowedCNs)+len(o.AllowedHostnames) > 0 && !o.RequiresCertificates() {
		return nil,
			fmt.Errorf("%w: allowed CNs or hostnames are set, but client certificates are not "+
				"required: configure a trusted CA", ErrOptions)
	}
	own := pair(o.CertFile, o.KeyFile, o.logger())
	if _, err := own.get(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrOptions, err)
	}
	cfg := o.base()
	cfg.NextProtos = []string{"h2", "http/1.1"}
	if o.PreferHTTP1 {
		slices.Reverse(cfg.NextProtos)
	}
	cfg.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return own.get() }
	if !o.RequiresCertificates() {
		return cfg, nil
	}
	return cfg, o.addClientAuth(cfg)
}

// addClientAuth makes a server require client certificates and verify them against the current CA
// and revocation files.
func (o Options) addClientAuth(cfg *tls.Config) error {
	// A nil pool selects the system's CAs.
	trusted := &cached[*x509.CertPool]{
		parse: func([][]byte) (*x509.CertPool, error) { return nil, nil },
	}
	if o.TrustedCAFile != "" {
		trusted = caPool(o.TrustedCAFile, o.logger())
	}
	pool, err := trusted.get()
	if err != nil {
		return fmt.Errorf("%w: %w", ErrOptions, err)
	}
	v, err := newVerifier(o)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrOptions, err)
	}
	cfg.ClientAuth = tls.RequireAndVerifyClientCert
	cfg.ClientCAs = pool
	// A resumed session would not be verified against CAs that have changed since.
	cfg.SessionTicketsDisabled = true
	plain := cfg.Clone()
	cfg.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		now := plain.Clone()
		var err error
		if now.ClientCAs, err = trusted.get(); err != nil {
			return nil, err
		}
		ctx, client := hello.Context(), hello.Conn
		now.VerifyConnection = func(state tls.ConnectionState) error {
			err := v.verify(ctx, state, client)
			if err == nil {
				o.Expiries.record(state.VerifiedChains, time.Now())
			}
			return err
		}
		return now, nil
	}
	return nil
}

// CheckServing returns an error if the server's certificate is not valid at now or not meant for a
// server, or if there are hosts and it is valid for none of them.
func (o Options) CheckServing(now time.Time, hosts ...string) error {
	if !o.HasCertificate() || o.SelfSigned {
		return nil
	}
	own, err := pair(o.CertFile, o.KeyFile, o.logger()).get()
	if err != nil {
		return err
	}
	for _, host := range hosts {
		if err = own.Leaf.VerifyHostname(host); err == nil {
			break
		}
	}
	usageErr := checkUsage(own.Leaf, x509.ExtKeyUsageServerAuth)
	err = cmp.Or(checkValidity(own.Leaf, now), err, usageErr)
	if err != nil {
		return fmt.Errorf("%s: %w", o.CertFile, err)
	}
	return nil
}
