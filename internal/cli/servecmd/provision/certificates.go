package provision

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

const (
	caValidYears = 10
	// clockSkew is how far a machine's clock may be behind, for example because of its time zone.
	clockSkew = 24 * time.Hour
)

// authority is a certificate authority.
type authority struct {
	tls.Certificate
	// bundle is the CA's file. During a rotation, further trusted CAs follow the one that signs.
	bundle []byte
}

// loadAuthority loads NAME.crt and NAME.key, which it creates in a new directory.
func (d *directory) loadAuthority(name string) (ca authority, err error) {
	now := d.request.Now
	ca.bundle, err = d.readOrCreate(name+".crt", func() ([]byte, error) {
		key, err := d.loadKey(name + ".key")
		if err != nil {
			return nil, err
		}
		self := &x509.Certificate{
			Subject:   pkix.Name{CommonName: d.authoritySubject(name)},
			NotBefore: now.Add(-clockSkew), NotAfter: now.AddDate(caValidYears, 0, 0),
			KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
			IsCA:     true, BasicConstraintsValid: true, MaxPathLenZero: true,
		}
		der, err := x509.CreateCertificate(rand.Reader, self, self, key.Public(), key)
		return encodePEM("CERTIFICATE", der), err
	})
	if err != nil {
		return ca, err
	}
	ca.bundle = textutil.DecodeBOM(ca.bundle)
	if ca.Certificate, err = d.loadPair(name); err != nil {
		return ca, d.damaged(name+".crt", err)
	}
	if now.After(ca.Leaf.NotAfter) {
		return ca, fmt.Errorf("the CA %s expired on %s: check the clock, or replace it with "+
			"--rotate-ca trust", d.path(name+".crt"), ca.Leaf.NotAfter.Format(time.DateOnly))
	}
	return ca, nil
}

func clientTemplate(user string) *x509.Certificate {
	return leafTemplate(user, nil, x509.ExtKeyUsageClientAuth)
}

func leafTemplate(commonName string, hosts []string, uses ...x509.ExtKeyUsage) *x509.Certificate {
	c := &x509.Certificate{
		Subject:  pkix.Name{CommonName: commonName},
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: uses, BasicConstraintsValid: true,
	}
	for _, host := range slices.Compact(slices.Sorted(slices.Values(hosts))) {
		if ip := net.ParseIP(host); ip != nil {
			c.IPAddresses = append(c.IPAddresses, ip)
		} else {
			c.DNSNames = append(c.DNSNames, host)
		}
	}
	return c
}

// issue writes NAME.crt and NAME.key, unless they are current and no renewal was requested.
func (d *directory) issue(name string, ca authority, c *x509.Certificate) error {
	return d.issueFor(d.request, name, ca, c)
}

// issueClient is like issue, and applies the settings that the request or the inventory has for
// this client.
func (d *directory) issueClient(client string) error {
	r, name := d.request, clientsDir+"/"+client
	isNamed := slices.Contains(r.Clients, client)
	r.Renew = r.Renew || (isNamed && r.RenewClients)
	if isNamed && r.ClientValidFor > 0 {
		r.ValidFor = r.ClientValidFor
		// Keeping a certificate with another validity would ignore the request.
		if old, err := d.loadPair(name); err == nil {
			validFor := old.Leaf.NotAfter.Sub(old.Leaf.NotBefore) - clockSkew
			r.Renew = r.Renew || (validFor-r.ValidFor).Abs() > time.Second
		}
	} else if limit, ok := d.ClientValidFor[client]; ok {
		r.ValidFor = min(r.ValidFor, limit)
	}
	return d.issueFor(r, name, d.clientCA, clientTemplate(client))
}

func (d *directory) issueFor(r Request, name string, ca authority, c *x509.Certificate) error {
	if err := d.dropUnsafeKey(name, ca); err != nil {
		return err
	}
	if old, err := d.loadPair(name); err == nil {
		isCurrent := !r.Renew && r.Now.Before(old.Leaf.NotAfter) &&
			old.Leaf.CheckSignatureFrom(ca.Leaf) == nil && sameHosts(old.Leaf, c)
		if isCurrent || d.Rotation.keepsCertificates() {
			d.recordExpiry(old.Leaf)
			return nil
		}
	}
	key, err := d.loadKey(name + ".key")
	if err != nil {
		return err
	}
	c.NotBefore, c.NotAfter = r.Now.Add(-clockSkew), r.Now.Add(r.ValidFor)
	if c.NotAfter.After(ca.Leaf.NotAfter) {
		c.NotAfter = ca.Leaf.NotAfter
	}
	der, err := x509.CreateCertificate(rand.Reader, c, ca.Leaf, key.Public(), ca.PrivateKey)
	if err != nil {
		return fmt.Errorf("failed to issue %s.crt: %w", name, err)
	}
	d.recordExpiry(c)
	return d.write(name+".crt", encodePEM("CERTIFICATE", der))
}

func sameHosts(a, b *x509.Certificate) bool {
	return slices.Equal(a.DNSNames, b.DNSNames) &&
		slices.EqualFunc(a.IPAddresses, b.IPAddresses, net.IP.Equal)
}

func (d *directory) recordExpiry(c *x509.Certificate) {
	if d.result.Expires.IsZero() || c.NotAfter.Before(d.result.Expires) {
		d.result.Expires = c.NotAfter
	}
}

func (d *directory) loadPair(name string) (tls.Certificate, error) {
	certificate, certErr := readText(d.path(name + ".crt"))
	key, keyErr := readText(d.path(name + ".key"))
	if err := cmp.Or(certErr, keyErr); err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(certificate, key)
}

// loadKey reads a private key, which it generates if the file does not exist.
func (d *directory) loadKey(name string) (crypto.Signer, error) {
	data, err := d.readOrCreate(name, func() ([]byte, error) {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			return nil, err
		}
		der, err := x509.MarshalPKCS8PrivateKey(key)
		return encodePEM("PRIVATE KEY", der), err
	})
	if err != nil {
		return nil, err
	}
	if block, _ := pem.Decode(textutil.DecodeBOM(data)); block != nil {
		key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
		if signer, ok := key.(crypto.Signer); ok && err == nil {
			return signer, nil
		}
	}
	return nil, fmt.Errorf("%s is not a PKCS #8 private key: delete it to get a new one",
		d.path(name))
}

func encodePEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}
