package tlsconfig

import (
	"bytes"
	"crypto/x509"
)

// TrustsClientsOf reports whether a server with options o would also accept the clients of a server
// with the other options: both require client certificates, o trusts one of the other server's CAs,
// and o has no allow list. An unreadable CA file counts as a different CA; the Server method
// reports the error.
func (o Options) TrustsClientsOf(other Options) bool {
	switch {
	case !o.RequiresCertificates() || !other.RequiresCertificates(),
		len(o.AllowedCNs)+len(o.AllowedHostnames) > 0:
		return false
	case o.TrustedCAFile == other.TrustedCAFile:
		return true
	}
	theirs := CertificatesIn(other.TrustedCAFile)
	for _, ours := range CertificatesIn(o.TrustedCAFile) {
		for _, ca := range theirs { // the same CA, or an intermediate CA below ours
			if bytes.Equal(ca.RawSubjectPublicKeyInfo, ours.RawSubjectPublicKeyInfo) ||
				ca.CheckSignatureFrom(ours) == nil {
				return true
			}
		}
	}
	return false
}

// CertificatesIn returns the valid certificates in a PEM file, and none if it is unreadable.
func CertificatesIn(path string) []*x509.Certificate {
	data, _ := readFile(path)
	return parseCertificates(data)
}

func parseCertificates(data []byte) (out []*x509.Certificate) {
	for _, block := range blocksOf(data, "CERTIFICATE") {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			out = append(out, c)
		}
	}
	return out
}
