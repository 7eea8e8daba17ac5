package tlsconfig

import "slices"

// Ignores reports whether lists in DER revoke a certificate that the port would admit: one of its
// CAs has signed the entry, and Options.CRLFile lacks it. It must not be called with pipes.
func (o Options) Ignores(lists [][]byte) bool {
	cas := CertificatesIn(o.TrustedCAFile)
	if len(cas) == 0 {
		return false
	}
	cas = append(cas, CertificatesIn(o.CertFile)...) // the chain has the intermediate CAs
	var set listSet
	add := func(l *list) { set = append(set, heldList{list: l, signer: l.signerAmong(cas)}) }
	data, _ := readFile(o.CRLFile) // a missing or unusable file covers no entry
	if own, err := parseListFile(data); err == nil {
		for _, l := range own.lists {
			add(l)
		}
	}
	covered := set.revokedSerials()
	for _, der := range lists {
		if l, err := parseList(der); err == nil {
			add(l)
		}
	}
	return slices.ContainsFunc(set.revokedSerials(), func(serial string) bool {
		_, found := slices.BinarySearch(covered, serial)
		return !found
	})
}
