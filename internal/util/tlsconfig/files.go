package tlsconfig

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"

	"github.com/kvorum/kvorum/internal/util/bounded"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// maxFileBytes limits the size of each file. The revocation list of a large CA can be several
// megabytes.
const maxFileBytes = 64 << 20

// cached holds the parsed content of some files and reloads it when any of them changes. It is safe
// for concurrent use.
type cached[T any] struct {
	paths []string
	parse func(files [][]byte) (T, error)
	log   *slog.Logger
	// strict makes get fail while the files are unreadable, instead of returning the last valid
	// value.
	strict bool

	mu    sync.Mutex
	seen  []os.FileInfo
	value T
	err   error // error of the last reload; nil if value is current
}

// get returns the current value, reloading the files if they have changed.
func (c *cached[T]) get() (T, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, err := statAll(c.paths)
	if err == nil && c.err == nil && unchanged(c.seen, now) {
		return c.value, nil
	}
	first := c.seen == nil
	if err == nil && !first && c.err != nil && unchanged(c.seen, now) {
		return c.fallBack(c.err)
	}
	var value T
	if err == nil {
		value, err = c.read()
	}
	if err == nil {
		c.seen, c.value, c.err = now, value, nil
		return value, nil
	}
	if first {
		return value, err
	}
	if now != nil {
		c.seen = now
	}
	c.log.Warn("failed to reload TLS files", "files", c.paths, "kept", !c.strict,
		"error", err)
	c.err = err
	return c.fallBack(err)
}

// fallBack returns the last valid value, or err in strict mode.
func (c *cached[T]) fallBack(err error) (T, error) {
	if c.strict {
		var none T
		return none, err
	}
	return c.value, nil
}

func (c *cached[T]) read() (T, error) {
	var none T
	var files [][]byte
	for _, path := range c.paths {
		data, err := readFile(path)
		if err != nil {
			return none, err
		}
		files = append(files, data)
	}
	value, err := c.parse(files)
	if err != nil {
		return none, fmt.Errorf("%s: %w", c.paths[0], err)
	}
	return value, nil
}

func readFile(path string) ([]byte, error) {
	data, err := bounded.ReadFile(path, maxFileBytes)
	return textutil.DecodeBOM(data), err // a byte order mark would hide the first PEM block
}

func statAll(paths []string) ([]os.FileInfo, error) {
	var out []os.FileInfo
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil {
			return nil, err
		}
		out = append(out, info)
	}
	return out, nil
}

func unchanged(a, b []os.FileInfo) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range a {
		if !os.SameFile(a[i], b[i]) || a[i].Size() != b[i].Size() ||
			!a[i].ModTime().Equal(b[i].ModTime()) {
			return false
		}
	}
	return true
}

// caPool returns the reloadable pool of the CAs in a PEM file.
func caPool(path string, log *slog.Logger) *cached[*x509.CertPool] {
	return &cached[*x509.CertPool]{
		paths: []string{path}, log: log, parse: func(files [][]byte) (*x509.CertPool, error) {
			return parseCAs(files[0], x509.NewCertPool())
		},
	}
}

// caPoolWithSystem is like caPool, but also includes the system's CAs.
func caPoolWithSystem(path string, log *slog.Logger) *cached[*x509.CertPool] {
	return &cached[*x509.CertPool]{
		paths: []string{path}, log: log, parse: func(files [][]byte) (*x509.CertPool, error) {
			pool, err := x509.SystemCertPool()
			if err != nil {
				return nil, err
			}
			return parseCAs(files[0], pool)
		},
	}
}

// parseCAs adds the certificates in PEM data to pool.
func parseCAs(data []byte, pool *x509.CertPool) (*x509.CertPool, error) {
	found := false
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		certificate, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		pool.AddCert(certificate)
		found = true
	}
	if !found {
		return nil, errors.New("the file contains no PEM certificate")
	}
	return pool, nil
}
