package tlsconfig

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/kvorum/kvorum/internal/util/netutil"
)

// Options holds the TLS files and rules for the client listeners, the peer connections or a
// command. Empty fields are unset.
type Options struct {
	// CertFile and KeyFile are presented by a server, and by a client that has no ClientCertFile.
	// Both are PEM files. The certificate may be followed by its chain.
	CertFile, KeyFile string
	// ClientCertFile and ClientKeyFile are presented by a client.
	ClientCertFile, ClientKeyFile string
	// TrustedCAFile holds the CAs that verify the remote side; the default is the system's CAs.
	// Setting it makes a server require client certificates.
	TrustedCAFile string
	// AddedCAFile holds CAs that a client without TrustedCAFile trusts in addition to the system's.
	AddedCAFile string
	// ClientCertAuth makes a server require client certificates.
	ClientCertAuth bool
	// CRLFile lists revoked certificates, in PEM or DER.
	CRLFile string
	// Shared, if set, has further revocation lists, which also apply to open connections.
	Shared *SharedLists
	// AllowedCNs and AllowedHostnames restrict the names in the remote certificate. At most one of
	// them may be set.
	AllowedCNs, AllowedHostnames []string
	// CheckAddress makes a server verify that a client certificate with IP or DNS names matches the
	// client's source address.
	CheckAddress bool
	// CipherSuites lists TLS 1.2 cipher suites by name. MinVersion and MaxVersion are "TLS1.2" or
	// "TLS1.3".
	CipherSuites           []string
	MinVersion, MaxVersion string
	// PreferHTTP1 makes a server negotiate HTTP/1.1 with every client that offers it. gRPC
	// clients offer only HTTP/2.
	PreferHTTP1 bool
	// SelfSigned indicates that all members use self-signed certificates. A client then skips
	// server verification.
	SelfSigned bool
	// InsecureSkipVerify makes a client trust any server.
	InsecureSkipVerify bool
	// ServerName overrides the host name against which the server's certificate is verified.
	ServerName string

	// Expiries, if set, records the certificates of the clients that a server accepts.
	Expiries *Expiries
	// Logger receives warnings about files that fail to reload. If nil, they are discarded.
	Logger *slog.Logger
	// Resolver performs the DNS lookups of CheckAddress. If nil, the system's resolver is used.
	Resolver Resolver
}

// Resolver is the subset of net.Resolver that this package uses.
type Resolver interface {
	LookupAddr(ctx context.Context, address string) ([]string, error)
	LookupHost(ctx context.Context, host string) ([]string, error)
}

// ErrOptions is wrapped by errors caused by invalid options or the files that they name.
var ErrOptions = errors.New("TLS")

// HasCertificate reports whether a certificate or key is configured.
func (o Options) HasCertificate() bool { return o.CertFile != "" || o.KeyFile != "" }

// versions maps the values of --tls-min-version and --tls-max-version to TLS versions.
var versions = map[string]uint16{"": 0, "TLS1.2": tls.VersionTLS12, "TLS1.3": tls.VersionTLS13}

// Check validates the options without reading any files.
func (o Options) Check() error {
	minVersion, known := versions[o.MinVersion]
	maxVersion, knownToo := versions[o.MaxVersion]
	switch {
	case !known:
		return fmt.Errorf("%w: unexpected TLS version %q (must be one of: TLS1.2, TLS1.3)",
			ErrOptions, o.MinVersion)
	case !knownToo:
		return fmt.Errorf("%w: unexpected TLS version %q (must be one of: TLS1.2, TLS1.3)",
			ErrOptions, o.MaxVersion)
	case maxVersion != 0 && minVersion > maxVersion:
		return fmt.Errorf("%w: min version (%s) is greater than max version (%s)", ErrOptions,
			o.MinVersion, o.MaxVersion)
	case minVersion == tls.VersionTLS13 && len(o.CipherSuites) > 0:
		return fmt.Errorf("%w: cipher suites cannot be configured when only TLS1.3 is enabled",
			ErrOptions)
	case (o.CertFile == "") != (o.KeyFile == ""):
		return fmt.Errorf("%w: the certificate and key must be set together: the certificate "+
			"file is %q and the key file is %q", ErrOptions, o.CertFile, o.KeyFile)
	case (o.ClientCertFile == "") != (o.ClientKeyFile == ""):
		return fmt.Errorf("%w: the client certificate and key must be set together: the "+
			"certificate file is %q and the key file is %q", ErrOptions, o.ClientCertFile,
			o.ClientKeyFile)
	case len(o.AllowedCNs) > 0 && len(o.AllowedHostnames) > 0:
		return fmt.Errorf("%w: allowed common names (%q) and allowed hostnames "+
			"(%q) are mutually exclusive", ErrOptions, o.AllowedCNs, o.AllowedHostnames)
	}
	_, err := cipherSuites(o.CipherSuites)
	return err
}

// RequiresCertificates reports whether a server requires client certificates.
func (o Options) RequiresCertificates() bool { return o.TrustedCAFile != "" || o.ClientCertAuth }

// cipherSuites maps IANA cipher suite names, and two legacy Go names, to IDs.
func cipherSuites(names []string) ([]uint16, error) {
	var out []uint16
	for _, name := range names {
		switch name {
		case "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305":
			name += "_SHA256"
		}
		suites := slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites())
		i := slices.IndexFunc(suites, func(s *tls.CipherSuite) bool { return s.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("%w: unexpected TLS cipher suite %q", ErrOptions, name)
		}
		out = append(out, suites[i].ID)
	}
	return out, nil
}

// base returns the settings shared by clients and servers. The options must have been checked.
func (o Options) base() *tls.Config {
	suites, _ := cipherSuites(o.CipherSuites)
	minVersion := cmp.Or(versions[o.MinVersion], tls.VersionTLS12)
	return &tls.Config{MinVersion: minVersion, MaxVersion: versions[o.MaxVersion],
		CipherSuites: suites}
}

func (o Options) logger() *slog.Logger {
	if o.Logger == nil {
		return slog.New(slog.DiscardHandler)
	}
	return o.Logger
}

func (o Options) resolver() Resolver {
	if o.Resolver == nil {
		return netutil.DefaultResolver
	}
	return o.Resolver
}
