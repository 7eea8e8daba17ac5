package tlsconfig

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"
)

const (
	certName = "cert.pem"
	keyName  = "key.pem"
	// maxValidYears limits the validity period of a self-signed certificate.
	maxValidYears = 1000
)

// SelfSigned returns Options with a self-signed certificate for hosts (each host or host:port). It
// generates the files in dir if they are missing or have expired at now. validYears must be at
// least 1.
func SelfSigned(
	dir string, hosts []string, validYears int, now time.Time, log *slog.Logger,
) (Options, error) {
	if validYears < 1 || validYears > maxValidYears {
		return Options{}, fmt.Errorf("%w: invalid certificate validity of %d years: must be from "+
			"1 to %d",
			ErrOptions, validYears, maxValidYears)
	}
	o := Options{
		CertFile: filepath.Join(dir, certName), KeyFile: filepath.Join(dir, keyName),
		SelfSigned: true, Logger: log,
	}
	have, err := pair(o.CertFile, o.KeyFile, log).get()
	switch {
	case err == nil && now.Before(have.Leaf.NotAfter):
		return o, nil
	case err != nil && !errors.Is(err, os.ErrNotExist):
		return Options{}, fmt.Errorf("%w: load the existing self-signed certificate: %w: remove "+
			"%s to generate a new one",
			ErrOptions, err, dir)
	}
	if err := makeSelfSigned(o, dir, hosts, validYears, now); err != nil {
		return Options{}, fmt.Errorf("failed to generate self-signed certificate: %w", err)
	}
	log.Warn("automatically generate certificates", "directory", dir,
		"certificate-validity-bound-not-after", now.AddDate(validYears, 0, 0))
	return o, nil
}

func makeSelfSigned(o Options, dir string, hosts []string, validYears int, now time.Time) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 128))
	if err != nil {
		return err
	}
	template := &x509.Certificate{
		SerialNumber: serial,
		Subject:      pkix.Name{Organization: []string{"kvorum"}},
		NotBefore:    now.Add(-time.Hour), // allow for clock skew
		NotAfter:     now.AddDate(validYears, 0, 0),
		KeyUsage:     x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		IsCA:         true, BasicConstraintsValid: true,
	}
	for _, h := range hosts {
		if host, _, err := net.SplitHostPort(h); err == nil {
			h = host
		}
		if ip := net.ParseIP(h); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else if h != "" {
			template.DNSNames = append(template.DNSNames, h)
		}
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		return err
	}
	encoded, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		return err
	}
	// A missing certificate causes both files to be regenerated. Removing it first and writing it
	// last makes an interrupted run safe.
	if err := os.Remove(o.CertFile); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	syncDir(dir)
	if err := writePEM(o.KeyFile, "EC PRIVATE KEY", encoded); err != nil {
		return err
	}
	syncDir(dir)
	return writePEM(o.CertFile, "CERTIFICATE", certificate)
}

// writePEM writes a file atomically, because a partial file after a power loss would prevent the
// member from starting.
func writePEM(path, kind string, data []byte) error {
	f, err := os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	err = pem.Encode(f, &pem.Block{Type: kind, Bytes: data})
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// syncDir syncs a directory where the system supports it. Using package disk would link Pebble
// into every client.
func syncDir(dir string) {
	if d, err := os.Open(dir); err == nil {
		_, _ = d.Sync(), d.Close() // best effort: the next start reports a mismatched pair
	}
}
