package certtest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"
)

// T is the part of testing.TB that the package uses, so that benchmarks can use it too. Fatal must
// not return.
type T interface {
	Helper()
	Fatal(args ...any)
}

// Authority is a certificate authority (CA) for tests.
type Authority struct {
	t    T
	dir  string
	key  *ecdsa.PrivateKey
	cert *x509.Certificate
	// File is the path of the CA certificate in PEM format.
	File string
	next int64
}

// Pair holds the paths of a certificate and its private key.
type Pair struct {
	Cert, Key string
	// Serial is the certificate's serial number.
	Serial *big.Int
}

// NewAuthority creates a CA and writes its certificate to name.crt in dir.
func NewAuthority(t T, dir, name string) *Authority {
	t.Helper()
	return newAuthority(t, dir, name, nil)
}

// NewIntermediate creates a CA below a. Every CA starts with the same serial number, as in
// OpenSSL's usual recipe.
func (a *Authority) NewIntermediate(name string) *Authority {
	a.t.Helper()
	return newAuthority(a.t, a.dir, name, a)
}

func newAuthority(t T, dir, name string, parent *Authority) *Authority {
	t.Helper()
	a := &Authority{t: t, dir: dir, next: 100, File: filepath.Join(dir, name+".crt")}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign, SubjectKeyId: []byte(name),
	}
	var err error
	if a.key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		t.Fatal(err)
	}
	issuer, key := template, a.key
	if parent != nil {
		parent.next++
		issuer, key, template.SerialNumber = parent.cert, parent.key, big.NewInt(parent.next)
	}
	der, err := x509.CreateCertificate(rand.Reader, template, issuer, &a.key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	if a.cert, err = x509.ParseCertificate(der); err != nil {
		t.Fatal(err)
	}
	Write(t, a.File, "CERTIFICATE", der)
	return a
}

// LoadAuthority loads the CA in path.crt and path.key, which then issues files in dir.
func LoadAuthority(t T, dir, path string) *Authority {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(path+".crt", path+".key")
	if err != nil {
		t.Fatal(err)
	}
	key := pair.PrivateKey.(*ecdsa.PrivateKey)
	return &Authority{t: t, dir: dir, key: key, cert: pair.Leaf, File: path + ".crt"}
}

// Issue issues a certificate for a common name and for host names or IP addresses. It writes
// file.crt and file.key, replacing any existing files.
func (a *Authority) Issue(file, commonName string, hosts ...string) Pair {
	a.t.Helper()
	return a.issue(file, commonName, time.Now().Add(24*time.Hour), hosts)
}

// IssueExpired is like Issue, but the certificate has already expired.
func (a *Authority) IssueExpired(file, commonName string, hosts ...string) Pair {
	a.t.Helper()
	return a.issue(file, commonName, time.Now().Add(-time.Minute), hosts)
}

// IssueDue is like Issue, but the certificate is in the last fifth of its lifetime.
func (a *Authority) IssueDue(file, commonName string, hosts ...string) Pair {
	a.t.Helper()
	return a.issue(file, commonName, time.Now().Add(14*time.Minute), hosts)
}

func (a *Authority) issue(file, commonName string, notAfter time.Time, hosts []string) Pair {
	a.t.Helper()
	expire := func(c *x509.Certificate) { c.NotAfter = notAfter }
	return a.IssueWith(expire, file, commonName, hosts...)
}

// IssueWith is like Issue, but lets edit change the certificate before it is signed.
func (a *Authority) IssueWith(
	edit func(*x509.Certificate), file, commonName string, hosts ...string,
) Pair {
	a.t.Helper()
	a.next++
	template := &x509.Certificate{
		SerialNumber: big.NewInt(a.next), Subject: pkix.Name{CommonName: commonName},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, h)
		}
	}
	edit(template)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, &key.PublicKey, a.key)
	if err != nil {
		a.t.Fatal(err)
	}
	encoded, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		a.t.Fatal(err)
	}
	p := Pair{
		Cert: filepath.Join(a.dir, file+".crt"), Key: filepath.Join(a.dir, file+".key"),
		Serial: template.SerialNumber,
	}
	Write(a.t, p.Cert, "CERTIFICATE", der)
	Write(a.t, p.Key, "EC PRIVATE KEY", encoded)
	return p
}

// Revoke writes a certificate revocation list to file, as PEM or DER, and returns its path.
func (a *Authority) Revoke(file string, asPEM bool, serials ...*big.Int) string {
	a.t.Helper()
	template := &x509.RevocationList{
		Number: big.NewInt(1), ThisUpdate: time.Now().Add(-time.Hour),
		NextUpdate: time.Now().Add(time.Hour),
	}
	for _, s := range serials {
		template.RevokedCertificateEntries = append(template.RevokedCertificateEntries,
			x509.RevocationListEntry{SerialNumber: s, RevocationTime: time.Now()})
	}
	der, err := x509.CreateRevocationList(rand.Reader, template, a.cert, a.key)
	if err != nil {
		a.t.Fatal(err)
	}
	path := filepath.Join(a.dir, file)
	if asPEM {
		Write(a.t, path, "X509 CRL", der)
	} else {
		Replace(a.t, path, der)
	}
	return path
}

// Write replaces a file with one PEM block.
func Write(t T, path, kind string, data []byte) {
	t.Helper()
	Replace(t, path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: data}))
}

// Replace replaces a file atomically, as certificate rotation tools do.
func Replace(t T, path string, data []byte) {
	t.Helper()
	if err := os.WriteFile(path+".new", data, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
}
