package tlsconfig

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
)

// Remote has the certificates of the other side of a connection.
type Remote struct {
	// Presented starts with the remote side's own certificate.
	Presented []*x509.Certificate
	// Verified has the certificates of the chains to the trusted CAs, including those CAs.
	Verified []*x509.Certificate
}

// RemoteOf returns the certificates of a handshake.
func RemoteOf(state tls.ConnectionState) Remote {
	return Remote{state.PeerCertificates, slices.Concat(state.VerifiedChains...)}
}

// certificates returns each certificate once, starting with the remote side's own.
func (r Remote) certificates() (all []*x509.Certificate) {
	for _, c := range slices.Concat(r.Presented, r.Verified) {
		if !slices.ContainsFunc(all, c.Equal) {
			all = append(all, c)
		}
	}
	return all
}

// verifiedAgainst returns the chains from c to the trusted CAs, for any purpose.
func verifiedAgainst(c *x509.Certificate, others, trusted []*x509.Certificate) []*x509.Certificate {
	options := x509.VerifyOptions{
		Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(),
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	}
	for _, ca := range trusted {
		options.Roots.AddCert(ca)
	}
	for _, ca := range others {
		options.Intermediates.AddCert(ca)
	}
	chains, _ := c.Verify(options) // without a chain, only the lists of trusted CAs apply
	return slices.Concat(chains...)
}
