package tlsconfig

import (
	"crypto/x509"
	"fmt"
	"log/slog"
	"slices"
)

// This file applies Options.CRLFile. As in etcd, the file is trusted, so that the signatures of its
// lists are not verified.

// revocations returns the reloadable lists of a file.
func revocations(path string, log *slog.Logger) *cached[*listFile] {
	// A file that is being written can end within its second list. Earlier releases start with such
	// a file, so it is rejected only after an intact one. Until then, it is only reported.
	wasIntact := false
	return &cached[*listFile]{
		paths: []string{path}, log: log, strict: true,
		parse: func(files [][]byte) (*listFile, error) {
			f, err := parseListFile(files[0])
			if err != nil {
				return nil, err
			}
			if wasIntact && f.damage != nil {
				return nil, fmt.Errorf("invalid certificate revocation list: %w", f.damage)
			}
			wasIntact = f.damage == nil
			return f, nil
		},
	}
}

// RevocationCheck returns a function that fails while the revocation list at path is unusable, and
// otherwise returns the damage that makes a part of it unreadable, if any. The list can be large,
// so the function parses it only after a change.
func RevocationCheck(path string) func() (damage, unusable error) {
	file := revocations(path, slog.New(slog.DiscardHandler))
	_, _, _ = file.poll() // start from the same content as the listeners
	return func() (damage, unusable error) {
		f, _, err := file.poll()
		if err == nil && f.damage != nil {
			return fmt.Errorf("%s: %w", path, f.damage), nil
		}
		return nil, err
	}
}

// check returns an error if a certificate of the remote side is revoked. trusted are the CAs of
// Options.TrustedCAFile.
func (f *listFile) check(r Remote, trusted []*x509.Certificate) error {
	certificates := r.certificates()
	// etcd matches serial numbers under any issuer. A file that names none of the CAs can only be
	// meant in that way, and ignoring it would admit the certificates that it lists.
	namesCA := slices.ContainsFunc(f.lists, func(l *list) bool {
		return slices.ContainsFunc(slices.Concat(certificates, trusted),
			func(c *x509.Certificate) bool {
				return l.issuer == nameKey(c.Subject) || l.issuer == nameKey(c.Issuer)
			})
	})
	for _, c := range certificates {
		serial, key := serialKey(c.SerialNumber), serialKey(KeySerial(c))
		id := certificateID{nameKey(c.Issuer), serial}
		bySerial := func(*list) certificateID { return id }
		if !namesCA && slices.ContainsFunc(r.Presented, c.Equal) {
			bySerial = func(l *list) certificateID { return certificateID{l.issuer, serial} }
		}
		if !isRootOf(c, certificates[0]) && f.revokes(bySerial) {
			return fmt.Errorf("certificate serial %s is revoked", serial)
		}
		if f.revokes(func(l *list) certificateID { return certificateID{l.issuer, key} }) {
			return fmt.Errorf("the key of certificate serial %s is revoked", serial)
		}
	}
	return nil
}

// revokes reports whether the latest statement of any issuer about an entry is a revocation.
func (f *listFile) revokes(entry func(*list) certificateID) bool {
	for _, l := range f.lists {
		s, found := l.entries[entry(l)]
		isOverridden := func(other *list) bool {
			later, found := other.entries[entry(l)]
			return found && other.issuer == l.issuer && later.overrides(s)
		}
		if found && !s.withdrawn && !slices.ContainsFunc(f.lists, isOverridden) {
			return true
		}
	}
	return false
}

// isRootOf reports whether c is the root in the chain of leaf. A root is no subject of its own
// lists (RFC 5280, 6.1), and OpenSSL's recipes often give it the serial number of its first
// certificate.
func isRootOf(c, leaf *x509.Certificate) bool { return isSelfIssued(c) && !c.Equal(leaf) }
