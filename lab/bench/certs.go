package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
)

// certs is a certificate authority and one certificate for loopback, which all members and clients
// present. The zero value means that TLS is off.
type certs struct {
	ca, cert, key string      // files
	config        *tls.Config // for clients
}

// newCerts writes new certificates to dir.
func newCerts(dir string) (certs, error) {
	caKey, caErr := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	key, keyErr := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err := errors.Join(caErr, keyErr); err != nil {
		return certs{}, err
	}
	from, until := time.Now().Add(-time.Hour), time.Now().AddDate(0, 0, 7)
	ca := &x509.Certificate{
		Subject: pkix.Name{CommonName: "bench CA"}, NotBefore: from, NotAfter: until,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	leaf := &x509.Certificate{
		Subject: pkix.Name{CommonName: "bench"}, NotBefore: from, NotAfter: until,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	caDER, caErr := x509.CreateCertificate(rand.Reader, ca, ca, caKey.Public(), caKey)
	leafDER, leafErr := x509.CreateCertificate(rand.Reader, leaf, ca, key.Public(), caKey)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(key)
	err := errors.Join(caErr, leafErr, keyErr)
	write := func(name, kind string, der []byte) (path string, text []byte) {
		path = filepath.Join(dir, name)
		text = pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
		err = errors.Join(err, os.WriteFile(path, text, 0o600))
		return path, text
	}
	c := certs{config: &tls.Config{
		RootCAs:      x509.NewCertPool(),
		Certificates: []tls.Certificate{{Certificate: [][]byte{leafDER}, PrivateKey: key}},
	}}
	var caText []byte
	c.ca, caText = write("ca.crt", "CERTIFICATE", caDER)
	c.cert, _ = write("bench.crt", "CERTIFICATE", leafDER)
	c.key, _ = write("bench.key", "PRIVATE KEY", keyDER)
	c.config.RootCAs.AppendCertsFromPEM(caText)
	return c, err
}

// serverFlags returns the flags that require mutual TLS from clients and peers.
func (c certs) serverFlags() (flags []string) {
	if c.config == nil {
		return nil
	}
	for _, prefix := range []string{"--", "--peer-"} {
		flags = append(flags, prefix+"cert-file="+c.cert, prefix+"key-file="+c.key,
			prefix+"trusted-ca-file="+c.ca, prefix+"client-cert-auth")
	}
	return flags
}

// dialOptions returns the options that dial needs for these certificates.
func (c certs) dialOptions() []grpc.DialOption {
	if c.config == nil {
		return nil
	}
	return []grpc.DialOption{grpc.WithTransportCredentials(credentials.NewTLS(c.config))}
}
