package tlsconfig

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Use describes how the remote side verifies the certificates of a set of Options.
type Use struct {
	// Hosts are the advertised names of the server.
	Hosts []string
	// IsPeer is set if the remote sides are members with similar Options, which this member dials.
	IsPeer bool
	// RequiresHost is set if those members also reject a certificate that names no host at all.
	RequiresHost bool
}

// chainCheck returns the reason why the remote side would reject a chain. Its leaf comes first.
type chainCheck func(chain []*x509.Certificate, now time.Time) error

// RenewalCheck returns a function that reports why the remote side would reject the current
// certificate files. Open connections hide such a fault until they are needed again. The function
// ignores expiry and unreadable files, and requires files that are not pipes.
//
// The settings of the remote side are unknown: it may use a proxy's name, trust another CA, or
// allow other names. A check therefore applies only if the files pass it at the time of this call.
func (o Options) RenewalCheck(use Use, now time.Time) func(now time.Time) error {
	type fileCheck struct {
		path  string
		check chainCheck
	}
	var all []fileCheck
	add := func(path string, checks []chainCheck) {
		all = append(all, fileCheck{path, checkStarted})
		chain := CertificatesIn(path)
		for _, check := range checks {
			if len(chain) > 0 && check(chain, now) == nil {
				all = append(all, fileCheck{path, check})
			}
		}
	}
	add(o.CertFile, o.serverChecks(use))
	if use.IsPeer && o.RequiresCertificates() {
		add(cmp.Or(o.ClientCertFile, o.CertFile), o.dialerChecks(use))
	}
	return func(now time.Time) error {
		for _, c := range all {
			chain := CertificatesIn(c.path)
			if len(chain) == 0 {
				continue
			}
			if err := c.check(chain, now); err != nil {
				return fmt.Errorf("%s: %w", c.path, err)
			}
		}
		return nil
	}
}

// serverChecks returns the checks of the certificate that the listeners present.
func (o Options) serverChecks(use Use) []chainCheck {
	checks := o.roleChecks(use, x509.ExtKeyUsageServerAuth)
	for _, host := range use.Hosts {
		checks = append(checks, func(chain []*x509.Certificate, _ time.Time) error {
			return chain[0].VerifyHostname(host)
		})
	}
	return checks
}

// dialerChecks returns the checks of the certificate with which a member connects to its peers.
func (o Options) dialerChecks(use Use) []chainCheck {
	namesHost := func(chain []*x509.Certificate, _ time.Time) error {
		leaf := chain[0]
		isChecked := use.RequiresHost || (o.CheckAddress && HasHosts(leaf))
		if !isChecked || NamesAny(leaf, use.Hosts) {
			return nil
		}
		return fmt.Errorf("the certificate names none of the member's hosts %q", use.Hosts)
	}
	return append(o.roleChecks(use, x509.ExtKeyUsageClientAuth), namesHost)
}

// roleChecks returns the checks that servers and clients have in common.
func (o Options) roleChecks(use Use, usage x509.ExtKeyUsage) []chainCheck {
	return []chainCheck{
		func(chain []*x509.Certificate, _ time.Time) error { return checkUsage(chain[0], usage) },
		func(chain []*x509.Certificate, now time.Time) error {
			err := checkIssuer(chain, o.TrustedCAFile, usage, now)
			// The trusted CA of a client port need not be the one that its clients trust.
			if err != nil && !use.IsPeer && checkIssuer(chain, "", usage, now) == nil {
				return nil
			}
			return err
		},
		func(chain []*x509.Certificate, _ time.Time) error {
			if !use.IsPeer {
				return nil
			}
			return o.checkAllowed(chain[0])
		},
	}
}

// checkStarted returns an error if the validity period of the leaf has not begun.
func checkStarted(chain []*x509.Certificate, now time.Time) error {
	if now.Before(chain[0].NotBefore) {
		return checkValidity(chain[0], now)
	}
	return nil
}

// checkUsage returns an error if the extended key usages of leaf exclude a server or a client.
func checkUsage(leaf *x509.Certificate, usage x509.ExtKeyUsage) error {
	isUnrestricted := len(leaf.ExtKeyUsage)+len(leaf.UnknownExtKeyUsage) == 0 ||
		slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageAny)
	if isUnrestricted || slices.Contains(leaf.ExtKeyUsage, usage) {
		return nil
	}
	name := "clientAuth"
	if usage == x509.ExtKeyUsageServerAuth {
		name = "serverAuth"
	}
	return fmt.Errorf("the certificate for %q lacks the extended key usage %s", leaf.Subject, name)
}

// checkIssuer verifies a chain against the CAs in a file, or those of the system for "".
func checkIssuer(
	chain []*x509.Certificate, caFile string, usage x509.ExtKeyUsage, now time.Time,
) error {
	options := x509.VerifyOptions{
		Intermediates: poolOf(chain[1:]), KeyUsages: []x509.ExtKeyUsage{usage}, CurrentTime: now,
	}
	if caFile != "" {
		options.Roots = poolOf(CertificatesIn(caFile))
	}
	if leaf := chain[0]; now.Before(leaf.NotBefore) || now.After(leaf.NotAfter) {
		options.CurrentTime = leaf.NotBefore // the validity period has its own checks
	}
	_, err := chain[0].Verify(options)
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	hasExpired := isInvalid && invalid.Reason == x509.Expired &&
		options.CurrentTime.After(invalid.Cert.NotAfter)
	if err == nil || hasExpired {
		return nil
	}
	return fmt.Errorf("the certificate is not signed by a CA in %s: %w",
		cmp.Or(caFile, "the system's trust store"), err)
}

func poolOf(certificates []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certificates {
		pool.AddCert(c)
	}
	return pool
}

// HasHosts reports whether a certificate has a DNS name or an IP address.
func HasHosts(c *x509.Certificate) bool { return len(c.DNSNames)+len(c.IPAddresses) > 0 }

// NamesAny reports whether a certificate is valid for one of the hosts.
func NamesAny(c *x509.Certificate, hosts []string) bool {
	return slices.ContainsFunc(hosts, func(h string) bool { return c.VerifyHostname(h) == nil })
}

// CanServe reports whether a certificate is one with which some host could run a server.
func CanServe(c *x509.Certificate) bool {
	return HasHosts(c) && checkUsage(c, x509.ExtKeyUsageServerAuth) == nil
}
