package tlsconfig

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/util/netutil"
)

// errNotAllowed has etcd's text for a valid certificate that is not on the allow list.
var errNotAllowed = errors.New("client certificate authentication failed")

// verifier performs the certificate checks that crypto/tls does not.
type verifier struct {
	options Options
	revoked *cached[*listFile]            // nil without a revocation list
	cas     *cached[*[]*x509.Certificate] // nil without a revocation list or a trusted CA file
}

func newVerifier(o Options) (*verifier, error) {
	v := &verifier{options: o}
	if o.CRLFile != "" {
		v.revoked = revocations(o.CRLFile, o.logger())
		if _, err := v.revoked.get(); err != nil {
			return nil, fmt.Errorf("revocation list: %w", err)
		}
		if o.TrustedCAFile != "" && !IsPipe(o.TrustedCAFile) { // a pipe can be read only once
			v.cas = caList(o.TrustedCAFile)
		}
	}
	return v, nil
}

// verify runs in every handshake, including resumed sessions. client is the client's
// connection, or nil when verifying a server.
func (v *verifier) verify(ctx context.Context, state tls.ConnectionState, client net.Conn) error {
	if len(state.PeerCertificates) == 0 {
		return nil
	}
	if v.revoked != nil {
		revoked, err := v.revoked.get()
		if err != nil {
			return fmt.Errorf("revocation list: %w", err)
		}
		err = revoked.check(RemoteOf(state), v.trustedCAs())
		if err != nil && !v.options.Shared.spares(state.PeerCertificates[0]) {
			return err
		}
	}
	if shared := v.options.Shared; shared != nil {
		_ = shared.Reload() // a health finding reports the error
		tracked, _ := netutil.Find[*trackedConn](client)
		if err := shared.admit(tracked, state); err != nil {
			return err
		}
	}
	if err := v.options.checkAllowed(state.PeerCertificates[0]); err != nil {
		return err
	}
	if client == nil || !v.options.CheckAddress {
		return nil
	}
	return checkAddress(ctx, v.options.resolver(), state.PeerCertificates[0], client.RemoteAddr())
}

func (v *verifier) trustedCAs() []*x509.Certificate {
	if v.cas == nil {
		return nil
	}
	cas, _, err := v.cas.poll()
	if err != nil {
		return nil
	}
	return *cas
}

// checkAllowed checks a certificate against the allowed names.
func (o Options) checkAllowed(leaf *x509.Certificate) error {
	if len(o.AllowedCNs) > 0 && !slices.Contains(o.AllowedCNs, leaf.Subject.CommonName) {
		return fmt.Errorf("%w: common name %q is not allowed", errNotAllowed,
			leaf.Subject.CommonName)
	}
	if len(o.AllowedHostnames) > 0 && !NamesAny(leaf, o.AllowedHostnames) {
		return fmt.Errorf("%w: the certificate matches none of the allowed hostnames",
			errNotAllowed)
	}
	return nil
}

// checkAddress requires a certificate to name the remote IP address, or a host with that address.
// Certificates without IP or DNS names and connections over Unix sockets are exempt.
func checkAddress(
	ctx context.Context, resolver Resolver, leaf *x509.Certificate, remote net.Addr,
) error {
	if !HasHosts(leaf) || remote.Network() == "unix" {
		return nil
	}
	host, _, err := net.SplitHostPort(remote.String())
	if err != nil {
		return err
	}
	err = leaf.VerifyHostname(host)
	if err == nil || len(leaf.DNSNames) == 0 {
		return err
	}
	if hasName(ctx, resolver, host, leaf.DNSNames) {
		return nil
	}
	return fmt.Errorf("tls: %q does not match any of DNSNames %q", host, leaf.DNSNames)
}

// hasName reports whether an address matches one of the names, by reverse lookup first and then by
// forward lookup.
func hasName(ctx context.Context, resolver Resolver, address string, names []string) bool {
	called, _ := resolver.LookupAddr(ctx, address) // a failed reverse lookup is not an error
	for _, c := range called {
		c = strings.TrimSuffix(c, ".")
		for _, name := range names {
			if suffix, wild := strings.CutPrefix(name, "*"); c == name ||
				wild && strings.HasSuffix(c, suffix) {
				return true
			}
		}
	}
	for _, name := range names {
		if strings.HasPrefix(name, "*.") {
			continue
		}
		if addresses, err := resolver.LookupHost(ctx, name); err == nil &&
			slices.Contains(addresses, address) {
			return true
		}
	}
	return false
}
