package tlsconfig

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"time"
)

const (
	// A certificate is due for renewal in the last 1/renewalShare of its lifetime, but for at most
	// maxRenewalWindow.
	renewalShare     = 5
	maxRenewalWindow = 30 * 24 * time.Hour
	// maxPresented limits the clients that an Expiries records. It keeps those that expire first.
	maxPresented = 64
)

// The values of Expiry.Kind. KindPresented is the part of a client's chain that expires first.
const (
	KindLeaf      = "leaf"
	KindChain     = "chain"
	KindCA        = "ca"
	KindPresented = "presented"
)

// Expiry is the validity period of a certificate that is in use.
type Expiry struct {
	Kind string
	// Name identifies the certificate by its subject, and by its file or its client.
	Name                string
	NotBefore, NotAfter time.Time
}

func expiryOf(c *x509.Certificate, kind, source string) Expiry {
	return Expiry{kind, fmt.Sprintf("%.100q %s", c.Subject, source), c.NotBefore, c.NotAfter}
}

// IsDue reports whether the certificate expires soon, or has expired.
func (e Expiry) IsDue(now time.Time) bool { return e.NotAfter.Sub(now) < e.renewalWindow() }

func (e Expiry) renewalWindow() time.Duration {
	return min(e.NotAfter.Sub(e.NotBefore)/renewalShare, maxRenewalWindow)
}

// Expiries tracks the certificates of one set of Options. It is safe for concurrent use. A nil
// Expiries has no certificates.
type Expiries struct {
	own []*cached[[]Expiry]

	mu        sync.Mutex
	presented map[string]Expiry // by the client's subject
}

// NewExpiries tracks the files of o. To include clients, assign the result to Options.Expiries.
func NewExpiries(o Options) *Expiries {
	e := &Expiries{presented: make(map[string]Expiry)}
	for _, file := range slices.Compact([]string{o.CertFile, o.ClientCertFile}) {
		if file == "" || IsPipe(file) {
			continue
		}
		paths := []string{file}
		if o.TrustedCAFile != "" && !IsPipe(o.TrustedCAFile) {
			paths = append(paths, o.TrustedCAFile)
		}
		e.own = append(e.own, &cached[[]Expiry]{
			paths: paths, log: slog.New(slog.DiscardHandler),
			parse: func(files [][]byte) ([]Expiry, error) { return chainInUse(paths, files) },
		})
	}
	return e
}

// IsPipe reports whether a file can be read only once.
func IsPipe(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode()&os.ModeNamedPipe != 0
}

// chainInUse follows the issuers of the leaf in the first file, up to a CA in the optional second
// file. Other certificates in the files do not matter, and neither does an issuer that has been
// renewed with the same key.
func chainInUse(paths []string, files [][]byte) ([]Expiry, error) {
	own, trusted := parseCertificates(files[0]), parseCertificates(slices.Concat(files[1:]...))
	if len(own) == 0 {
		return nil, errNoCertificate
	}
	last, unused := own[0], slices.Concat(trusted, own[1:])
	slices.SortStableFunc(unused, func(a, b *x509.Certificate) int { return byNotAfter(b, a) })
	chain := []Expiry{expiryOf(last, KindLeaf, "in "+paths[0])}
	for !isSelfIssued(last) {
		i := slices.IndexFunc(unused, func(c *x509.Certificate) bool {
			return bytes.Equal(last.RawIssuer, c.RawSubject) && last.CheckSignatureFrom(c) == nil
		})
		if i < 0 {
			break
		}
		last = unused[i]
		if slices.Contains(trusted, last) {
			return append(chain, expiryOf(last, KindCA, "in "+paths[1])), nil
		}
		unused = slices.Delete(unused, i, i+1)
		if !isSelfIssued(last) { // the remote side uses its own copy of a root
			chain = append(chain, expiryOf(last, KindChain, "in "+paths[0]))
		}
	}
	return chain, nil
}

// record notes the verified chains of a client. They replace earlier ones with the same subject.
func (e *Expiries) record(chains [][]*x509.Certificate, now time.Time) {
	if e == nil || len(chains) == 0 {
		return
	}
	var ends []*x509.Certificate // any one chain is sufficient
	for _, chain := range chains {
		ends = append(ends, slices.MinFunc(chain, byNotAfter))
	}
	client := fmt.Sprintf("%.100q", chains[0][0].Subject)
	first := expiryOf(slices.MaxFunc(ends, byNotAfter), KindPresented, "of the client "+client)
	e.mu.Lock()
	defer e.mu.Unlock()
	// Short-lived certificates are renewed automatically, which an open connection does not show.
	if first.renewalWindow() < maxRenewalWindow && !first.IsDue(now) {
		delete(e.presented, client)
		return
	}
	if e.presented[client] = first; len(e.presented) > maxPresented {
		for other, expiry := range e.presented {
			if expiry.NotAfter.After(e.presented[client].NotAfter) {
				client = other
			}
		}
		delete(e.presented, client)
	}
}

// List returns the certificates, with the first to expire first. It drops a client's certificate
// once that has expired, because the client may never return.
func (e *Expiries) List(now time.Time) (all []Expiry) {
	if e == nil {
		return nil
	}
	for _, files := range e.own {
		chain, _ := files.get() // like a listener, it keeps the last valid content
		all = append(all, chain...)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	maps.DeleteFunc(e.presented, func(_ string, c Expiry) bool { return now.After(c.NotAfter) })
	for _, client := range slices.Sorted(maps.Keys(e.presented)) {
		all = append(all, e.presented[client])
	}
	slices.SortStableFunc(all, func(a, b Expiry) int { return a.NotAfter.Compare(b.NotAfter) })
	return all
}

// Earliest returns the first expiry of each kind.
func (e *Expiries) Earliest(now time.Time) map[string]time.Time {
	first := make(map[string]time.Time)
	for _, c := range slices.Backward(e.List(now)) {
		first[c.Kind] = c.NotAfter
	}
	return first
}

func byNotAfter(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }

func isSelfIssued(c *x509.Certificate) bool { return bytes.Equal(c.RawIssuer, c.RawSubject) }
