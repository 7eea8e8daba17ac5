package kvorum

import (
	"fmt"
	"net"
	"strings"

	"github.com/kvorum/kvorum/internal/util/osfile"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// TLS names the PEM files used for TLS. They are reloaded when they change. With the zero value,
// connections are not encrypted.
type TLS struct {
	// CertFile and KeyFile are the member's certificate and key. If they are set, the listeners
	// accept only TLS. Pass plain listeners; the member performs the handshake.
	CertFile, KeyFile string
	// TrustedCAFile holds the CAs that verify the remote side. If it is set, every caller must
	// present a certificate (mutual TLS).
	TrustedCAFile string
	// CRLFile lists revoked certificates. It requires TrustedCAFile.
	CRLFile string
	// AllowedCNs restricts callers to these common names. It requires TrustedCAFile.
	AllowedCNs []string
}

func (t TLS) options() tlsconfig.Options {
	return tlsconfig.Options{
		CertFile: t.CertFile, KeyFile: t.KeyFile, TrustedCAFile: t.TrustedCAFile,
		CRLFile: t.CRLFile, AllowedCNs: t.AllowedCNs,
	}
}

// resolved returns t with absolute paths, because the files are read again later.
func (t TLS) resolved() TLS {
	for _, file := range []*string{&t.CertFile, &t.KeyFile, &t.TrustedCAFile, &t.CRLFile} {
		*file = osfile.Resolve(*file)
	}
	return t
}

func (t TLS) isSet() bool {
	return t.CertFile+t.KeyFile+t.TrustedCAFile+t.CRLFile != "" || len(t.AllowedCNs) > 0
}

// check rejects settings that would leave the listeners open, or unreachable at their URLs.
func (t TLS) check(field string, listeners []net.Listener, urls []string) error {
	if !t.isSet() || len(listeners) == 0 {
		return nil
	}
	if t.CertFile == "" || t.KeyFile == "" {
		return fmt.Errorf("invalid Config.%s: set CertFile and KeyFile", field)
	}
	if t.CRLFile != "" && t.TrustedCAFile == "" {
		return fmt.Errorf("invalid Config.%s: CRLFile has no effect on callers without a "+
			"certificate: set TrustedCAFile", field)
	}
	for _, u := range urls {
		if strings.HasPrefix(u, "http://") {
			return fmt.Errorf("cannot apply Config.%s to the URL %s: use https", field, u)
		}
	}
	return nil
}
