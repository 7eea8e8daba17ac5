package tlsconfig

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/certtest"
)

func TestRenewalCheck(t *testing.T) {
	dir := t.TempDir()
	ca, other := certtest.NewAuthority(t, dir, "ca"), certtest.NewAuthority(t, dir, "other")
	type certificate = x509.Certificate
	only := func(usage x509.ExtKeyUsage) func(*certificate) {
		return func(c *certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{usage} }
	}
	for _, c := range []struct {
		name       string
		issuer     *certtest.Authority
		edit       func(*certificate)
		peer, port string // the errors for a peer port and for a client port
	}{
		{"the same", ca, func(*certificate) {}, "", ""},
		{"no usages", ca, func(c *certificate) { c.ExtKeyUsage = nil }, "", ""},
		{"expired", ca, func(c *certificate) { c.NotAfter = time.Now().Add(-time.Minute) }, "", ""},
		{"for servers", ca, only(x509.ExtKeyUsageServerAuth), "usage clientAuth", ""},
		{"for clients", ca, only(x509.ExtKeyUsageClientAuth), "serverAuth", "serverAuth"},
		{"a lost host", ca, func(c *certificate) { c.DNSNames = []string{"a"} }, "not b", "not b"},
		{"another CA", other, func(*certificate) {}, "not signed", "not signed"},
		{"another name", ca, func(c *certificate) { c.Subject.CommonName = "x" }, "allowed", ""},
		{
			"not yet valid", ca, func(c *certificate) { c.NotBefore = time.Now().Add(time.Minute) },
			"not valid before", "not valid before",
		},
	} {
		for isPeer, want := range map[bool]string{true: c.peer, false: c.port} {
			own := ca.Issue("own", "member", "a", "b")
			o := Options{
				CertFile: own.Cert, KeyFile: own.Key, TrustedCAFile: ca.File,
				AllowedCNs: []string{"member"},
			}
			// The certificate has never had the third name, which a proxy may serve.
			use := Use{Hosts: []string{"a", "b", "proxy"}, IsPeer: isPeer}
			check := o.RenewalCheck(use, time.Now())
			c.issuer.IssueWith(c.edit, "own", "member", "a", "b")
			err := check(time.Now())
			if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
				t.Errorf("%s, as a peer: %t: got %v, want %q", c.name, isPeer, err, want)
			}
		}
	}
}

func TestRenewalCheckCoversTheCertificateForDialing(t *testing.T) {
	ca := certtest.NewAuthority(t, t.TempDir(), "ca")
	own, dialer := ca.Issue("own", "member", "a"), ca.Issue("dialer", "member", "a")
	o := Options{
		CertFile: own.Cert, ClientCertFile: dialer.Cert, TrustedCAFile: ca.File, CheckAddress: true,
	}
	use := Use{Hosts: []string{"a"}, IsPeer: true}
	lenient := o.RenewalCheck(use, time.Now())
	use.RequiresHost = true
	strict := o.RenewalCheck(use, time.Now())

	ca.Issue("dialer", "member")
	if err := lenient(time.Now()); err != nil || strict(time.Now()) == nil {
		t.Errorf("without a host: got %v, and %v with RequiresHost", err, strict(time.Now()))
	}
	ca.Issue("dialer", "member", "elsewhere")
	if lenient(time.Now()) == nil {
		t.Error("a certificate for another host passes")
	}
}
