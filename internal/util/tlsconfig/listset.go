package tlsconfig

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"slices"
)

// heldList is a list with what is known about its origin.
type heldList struct {
	*list
	// signer is the trusted CA that has signed the list. If it is nil, an intermediate CA may have,
	// which only the chain of a remote certificate can show.
	signer *x509.Certificate
	// intermediate is the CA below a trusted one that has signed the list, if this member's files
	// have its certificate.
	intermediate *x509.Certificate
	// isLocal is set for a list in this member's file. The operator has chosen it, so its
	// revocations apply even if it fails checkValid.
	isLocal bool
}

// listSet is a set of lists from any number of CAs.
type listSet []heldList

// sameCA reports whether two lists have one signer or, if they are unverified, claim to.
func (l heldList) sameCA(other heldList) bool {
	switch {
	case l.signer != nil || other.signer != nil:
		return l.signer.Equal(other.signer)
	case l.intermediate != nil || other.intermediate != nil:
		return l.intermediate.Equal(other.intermediate)
	}
	return l.issuer == other.issuer && l.keyID == other.keyID
}

// covers reports whether the lists of l's CA have all statements of l, or override them. Lists of
// other CAs do not count, because a rotation removes one of the CAs together with its lists.
func (set listSet) covers(l heldList) bool {
	sameCA := slices.DeleteFunc(slices.Clone(set), func(other heldList) bool {
		return !l.sameCA(other) || other.unsupported != ""
	})
	for id, s := range l.entries {
		hasEntry := func(other heldList) bool {
			known, found := other.entries[id]
			return found && !s.overrides(known)
		}
		if !slices.ContainsFunc(sameCA, hasEntry) {
			return false
		}
	}
	return len(sameCA) > 0
}

// with returns the set with the statements of one more list. Each list of the result has a
// statement that the others of its CA lack, or is that CA's only list.
//
// A CA omits the entries of expired certificates, so no single list may cover an earlier one. The
// earlier list cannot simply be dropped, because it does not show when a certificate expires.
func (set listSet) with(added heldList) listSet {
	if set.covers(added) {
		return set
	}
	var needed listSet
	all := append(slices.Clip(set), added)
	for i, l := range all {
		if !slices.Concat(needed, all[i+1:]).covers(l) {
			needed = append(needed, l)
		}
	}
	return needed
}

func (set listSet) has(der []byte) bool {
	return slices.ContainsFunc(set, func(l heldList) bool { return bytes.Equal(l.der, der) })
}

// check returns an error if any of the certificates is revoked. cas are the CAs whose lists count:
// the trusted ones, and those of the verified chains.
func (set listSet) check(certificates, cas []*x509.Certificate) error {
	for _, c := range certificates {
		serial := serialKey(c.SerialNumber)
		id := certificateID{nameKey(c.Issuer), serial}
		bySerial := func(*list) certificateID { return id }
		if !isRootOf(c, certificates[0]) && set.revokes(cas, bySerial, c) {
			return fmt.Errorf("certificate serial %s is revoked", serial)
		}
		key := serialKey(KeySerial(c))
		byKey := func(l *list) certificateID { return certificateID{l.issuer, key} }
		if set.revokes(cas, byKey, nil) {
			return fmt.Errorf("the key of certificate serial %s is revoked", serial)
		}
	}
	return nil
}

// revokes reports whether the latest statement of any CA about an entry is a revocation, so that a
// CA can withdraw only its own. c is the certificate that the entry names, or nil for a KeySerial,
// which matches under any issuer.
func (set listSet) revokes(
	cas []*x509.Certificate, entry func(*list) certificateID, c *x509.Certificate,
) bool {
	latest := make(map[string]statement) // by the CA's public key
	for _, l := range set {
		id := entry(l.list)
		s, found := l.entries[id]
		if !found {
			continue
		}
		signer := l.signer
		if signer == nil {
			signer = l.signerAmong(cas)
		}
		if signer == nil {
			continue
		}
		if l.checkValid(signer) != nil && (s.withdrawn || !l.isLocal) {
			continue
		}
		// Two CAs can have one name. Only an entry of an indirect list is about another issuer.
		if c != nil && id.issuer == l.issuer && !hasIssued(signer, c) {
			continue
		}
		key := string(signer.RawSubjectPublicKeyInfo)
		if known, found := latest[key]; !found || s.overrides(known) {
			latest[key] = s
		}
	}
	for _, s := range latest {
		if !s.withdrawn {
			return true
		}
	}
	return false
}

func hasIssued(ca, c *x509.Certificate) bool {
	return ca.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}

// revokedSerials returns the serial numbers that trusted CAs have revoked and not withdrawn,
// sorted.
func (set listSet) revokedSerials() (serials []string) {
	type signedEntry struct {
		certificateID
		signer *x509.Certificate
	}
	latest := make(map[signedEntry]statement)
	for _, l := range set {
		if l.signer == nil {
			continue
		}
		isValid := l.checkValid(l.signer) == nil
		for id, s := range l.entries {
			key := signedEntry{id, l.signer}
			known, found := latest[key]
			if (isValid || !s.withdrawn) && (!found || s.overrides(known)) {
				latest[key] = s
			}
		}
	}
	for entry, s := range latest {
		if !s.withdrawn {
			serials = append(serials, entry.serial)
		}
	}
	slices.Sort(serials)
	return slices.Compact(serials)
}
