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
		var undone bool
		var err error
		if r, found := d.ledger.Removals[target]; found {
			undone, err = d.undoRemoval(target, r)
		} else {
			undone, err = d.unrevokeFile(target)
		}
		if err != nil {
			return err
		}
		if undone {
			d.result.Unrevoked = append(d.result.Unrevoked, target)
		}
	}
	return nil
}

// undoRemoval withdraws the latest revocation of a name, and lists the name again. Its private keys
// were deleted, so it also gets new certificates.
func (d *directory) undoRemoval(name string, r removal) (undone bool, _ error) {
	for path, entries := range r.Issued {
		for _, s := range entries {
			undone = d.ledger.withdraw(s, d.request.Now) || undone
			d.ledger.recordEntry(path, s) // so that a later removal revokes it again
		}
	}
	switch {
	case d.lists(name):
		return undone, nil
	case r.Member == nil:
		return true, d.addClient(name)
	}
	if err := cmp.Or(d.checkUnused(name), d.checkAddress(*r.Member)); err != nil {
		return false, err
	}
	d.Members = append(d.Members, *r.Member)
	return true, nil
}

// unrevokeFile withdraws the revocation of one certificate and its key. That also covers release
// 0.6.0, which recorded no names, and a list that another tool has signed with the CA's key.
func (d *directory) unrevokeFile(path string) (undone bool, _ error) {
	chain, err := readCertificates(path)
	if err != nil || len(chain) == 0 {
		return false, usage.Errorf("--unrevoke %s: %s has no removal of that name, and it is "+
			"no certificate file: for a removal by release 0.6.0, specify the revoked certificate",
			path, ledgerFile)
	}
	c := chain[0]
	isIssuer := func(ca *x509.Certificate) bool { return c.CheckSignatureFrom(ca) == nil }
	clientCAs, clientErr := readCertificates(d.path("ca.crt"))
	peerCAs, peerErr := readCertificates(d.path("peer-ca.crt"))
	if err := cmp.Or(clientErr, peerErr); err != nil {
		return false, err
	}
	if !slices.ContainsFunc(slices.Concat(clientCAs, peerCAs), isIssuer) {
		return false, usage.Errorf("--unrevoke %s: no CA of %s has issued it: check the file",
			path, d.root)
	}
	for _, s := range entriesOf(c) {
		undone = d.ledger.withdraw(s, d.request.Now) || undone
	}
	// A later removal of the common name revokes it again, also if that is the name of a member.
	d.ledger.record(clientsDir+"/"+c.Subject.CommonName, c)
	return undone, nil
}
