package tlsconfig

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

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
	// strict makes get fail while the files are unusable, instead of returning the last valid
	// value.
	strict bool

	mu       sync.Mutex
	seen     []os.FileInfo // the files that were last parsed; nil if they could not be read
	value    T
	valid    bool      // value has been set
	err      error     // error of the last reload; nil if value is current
	failedAt time.Time // when the current content or error was first seen
}

// A file that is overwritten in place is briefly missing or incomplete. In strict mode, get waits
// for it until rewriteTimeout after the failure.
const (
	rewriteTimeout = 2 * time.Second
	rewritePoll    = 10 * time.Millisecond
)

// get returns the current value, reloading the files if they have changed.
func (c *cached[T]) get() (T, error) {
	value, deadline, err := c.poll()
	for err != nil && time.Now().Before(deadline) {
		time.Sleep(rewritePoll)
		value, _, err = c.poll()
	}
	return value, err
}

// poll is get without the wait. After an error, it returns the time until which to retry.
func (c *cached[T]) poll() (none T, deadline time.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch c.reload(); {
	case !c.valid:
		return none, deadline, c.err
	case c.err != nil && c.strict:
		return none, c.failedAt.Add(rewriteTimeout), c.err
	}
	return c.value, deadline, nil
}

// reload parses the files if they have changed. A failed read is always repeated, because its
// cause, such as a missing permission, can end without a change of the file.
func (c *cached[T]) reload() {
	now, err := statAll(c.paths)
	if err == nil && c.valid && unchanged(c.seen, now) {
		return
	}
	files := make([][]byte, len(c.paths))
	for i := 0; i < len(files) && err == nil; i++ {
		files[i], err = readFile(c.paths[i])
	}
	if c.seen = nil; err == nil {
		var value T
		c.seen = now
		if value, err = c.parse(files); err == nil {
			c.value, c.valid, c.err = value, true, nil
			return
		}
		err = fmt.Errorf("%s: %w", c.paths[0], err)
	} else if c.err != nil && c.err.Error() == err.Error() {
		return // already logged
	}
	if c.err, c.failedAt = err, time.Now(); c.valid {
		c.log.Warn("failed to reload TLS files", "files", c.paths, "kept", !c.strict, "error", err)
	}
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

// caList is like caPool, but returns the certificates. The pointer changes whenever the file does.
func caList(path string) *cached[*[]*x509.Certificate] {
	return &cached[*[]*x509.Certificate]{
		paths: []string{path}, log: slog.New(slog.DiscardHandler),
		parse: func(files [][]byte) (*[]*x509.Certificate, error) {
			// Keep the previous CAs in the same cases as the listeners.
			_, err := parseCAs(files[0], x509.NewCertPool())
			return new(parseCertificates(files[0])), err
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

var errNoCertificate = errors.New("the file contains no PEM certificate")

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
		return nil, errNoCertificate
	}
	return pool, nil
}
