package provision

import (
	"cmp"
	"crypto/x509"
	"slices"

	"github.com/kvorum/kvorum/internal/util/usage"
)

// planUnrevoke applies Request.Unrevoke to the inventory and to the ledger, in memory.
func (d *directory) planUnrevoke() error {
	d.result.Unrevoked = nil
	for _, target := range d.request.Unrevoke {
		if slices.Contains(d.request.Remove, target) {
			return usage.Errorf("%s is named by both --remove and --unrevoke: omit one", target)
		}
		var err error
		if r, found := d.ledger.Removals[target]; found {
			err = d.undoRemoval(target, r)
		} else {
			err = d.unrevokeFile(target)
		}
		if err != nil {
			return err
		}
		d.result.Unrevoked = append(d.result.Unrevoked, target)
	}
	return nil
}

// undoRemoval withdraws the latest revocation of a name, and lists the name again. Its private keys
// were deleted, so it also gets new certificates.
func (d *directory) undoRemoval(name string, r removal) error {
	for path, entries := range r.Issued {
		for _, s := range entries {
			d.ledger.withdraw(s, d.request.Now)
			d.ledger.recordEntry(path, s) // so that a later removal revokes it again
		}
	}
	switch {
	case d.lists(name):
		return nil
	case r.Member == nil:
		return d.addClient(name)
	}
	if err := cmp.Or(d.checkUnused(name), d.checkAddress(*r.Member)); err != nil {
		return err
	}
	d.Members = append(d.Members, *r.Member)
	return nil
}

// unrevokeFile withdraws the revocation of one certificate and its key. That also covers release
// 0.6.0, which recorded no names, and a list that another tool has signed with the CA's key.
func (d *directory) unrevokeFile(path string) error {
	chain, err := readCertificates(path)
	if err != nil || len(chain) == 0 {
		return usage.Errorf("--unrevoke %s: %s has no removal of that name, and it is no "+
			"certificate file: for a removal by release 0.6.0, specify the revoked certificate",
			path, ledgerFile)
	}
	c := chain[0]
	isIssuer := func(ca *x509.Certificate) bool { return c.CheckSignatureFrom(ca) == nil }
	clientCAs, clientErr := readCertificates(d.path("ca.crt"))
	peerCAs, peerErr := readCertificates(d.path("peer-ca.crt"))
	if err := cmp.Or(clientErr, peerErr); err != nil {
		return err
	}
	if !slices.ContainsFunc(slices.Concat(clientCAs, peerCAs), isIssuer) {
		return usage.Errorf("--unrevoke %s: no CA of %s has issued it: check the file", path,
			d.root)
	}
	for _, s := range entriesOf(c) {
		d.ledger.withdraw(s, d.request.Now)
	}
	// A later removal of the common name revokes it again, also if that is the name of a member.
	d.ledger.record(clientsDir+"/"+c.Subject.CommonName, c)
	return nil
}
