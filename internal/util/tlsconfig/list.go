package tlsconfig

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"
)

// keySerialBytes keeps a KeySerial within the 20 bytes that RFC 5280 allows, including the sign.
const keySerialBytes = 19

// KeySerial returns the entry with which a revocation list revokes every certificate for the public
// key of c: the first 19 bytes of the key's SHA-256. A renewal keeps the key, so revoking the known
// serial numbers would leave an earlier certificate valid if the CA has no record of it. To other
// programs, the entry is the serial number of a certificate that does not exist.
func KeySerial(c *x509.Certificate) *big.Int {
	sum := sha256.Sum256(c.RawSubjectPublicKeyInfo)
	return new(big.Int).SetBytes(sum[:keySerialBytes])
}

func serialKey(n *big.Int) string { return n.Text(16) }

// RemoveFromCRL is the reason code of an entry that withdraws a revocation (RFC 5280, 5.3.1).
const RemoveFromCRL = 8

// The extensions of lists and entries (RFC 5280, 5.2 and 5.3) that have a meaning here.
const (
	oidAuthorityKeyID    = "2.5.29.35"
	oidReasonCode        = "2.5.29.21"
	oidCertificateIssuer = "2.5.29.29"
	// These two only limit which certificates a list can have. Its entries hold regardless.
	oidDeltaIndicator    = "2.5.29.27"
	oidDistributionPoint = "2.5.29.28"
)

// certificateID identifies a certificate. Serial numbers are unique only within one issuer (RFC
// 5280, 4.1.2.2).
type certificateID struct {
	issuer string // a result of canonicalName
	serial string // a result of serialKey
}

// statement is what a list states about a certificate.
type statement struct {
	time      time.Time
	withdrawn bool
}

// overrides orders the statements of one CA about one certificate. A withdrawal with the time of a
// revocation refers to that revocation.
func (s statement) overrides(other statement) bool {
	if s.time.Equal(other.time) {
		return s.withdrawn && !other.withdrawn
	}
	return s.time.After(other.time)
}

// list is a parsed certificate revocation list. It is immutable.
type list struct {
	der []byte
	// signed has the signature and the signed bytes.
	signed *pkix.CertificateList // x509.RevocationList rejects version 1
	// issuer is a result of canonicalName, and keyID is the optional identifier of its key.
	issuer, keyID string
	entries       map[certificateID]statement
	// unsupported is the OID of a critical extension that is not understood, or "".
	unsupported string
}

// parseList parses a list in DER, without verifying it. OpenSSL writes version 1 by default.
func parseList(der []byte) (*list, error) {
	//lint:ignore SA1019 ParseRevocationList rejects version 1
	parsed, err := x509.ParseDERCRL(der)
	if err != nil {
		return nil, fmt.Errorf("invalid certificate revocation list: %w", err)
	}
	body := &parsed.TBSCertList
	l := &list{
		der: der, signed: parsed, issuer: canonicalName(body.Issuer),
		entries: make(map[certificateID]statement),
	}
	for _, e := range body.Extensions {
		switch id := e.Id.String(); {
		case id == oidAuthorityKeyID:
			l.keyID = string(e.Value)
		case e.Critical && id != oidDeltaIndicator && id != oidDistributionPoint:
			l.unsupported = id
		}
	}
	issuer := l.issuer
	for _, entry := range body.RevokedCertificates {
		s := statement{time: entry.RevocationTime}
		for _, e := range entry.Extensions {
			switch id := e.Id.String(); {
			case id == oidReasonCode:
				var reason asn1.Enumerated
				_, err = asn1.Unmarshal(e.Value, &reason)
				s.withdrawn = reason == RemoveFromCRL
			case id == oidCertificateIssuer: // it also applies to the following entries
				issuer, err = parseCertificateIssuer(e.Value)
			case e.Critical:
				l.unsupported = id
			}
			if err != nil {
				return nil, fmt.Errorf("invalid entry %x in a certificate revocation list: %w",
					entry.SerialNumber, err)
			}
		}
		id := certificateID{issuer, serialKey(entry.SerialNumber)}
		if earlier, found := l.entries[id]; !found || s.overrides(earlier) {
			l.entries[id] = s
		}
	}
	body.RevokedCertificates = nil // a large list would be in memory twice
	return l, nil
}

// parseCertificateIssuer returns the directory name among the names of RFC 5280, 5.3.3.
func parseCertificateIssuer(value []byte) (string, error) {
	const directoryName = 4
	var names []asn1.RawValue
	if _, err := asn1.Unmarshal(value, &names); err != nil {
		return "", err
	}
	for _, name := range names {
		if name.Tag == directoryName {
			var sequence pkix.RDNSequence
			_, err := asn1.Unmarshal(name.Bytes, &sequence)
			return canonicalName(sequence), err
		}
	}
	return "", errors.New("its issuer has no directory name")
}

func canonicalName(sequence pkix.RDNSequence) string {
	var name pkix.Name
	name.FillFromRDNSequence(&sequence)
	return nameKey(name)
}

// nameKey ignores the encoding, case and spacing of a name (RFC 5280, 7.1). It also ignores the
// order and the uncommon attributes, because tools such as cfssl lose those in a list's issuer.
func nameKey(name pkix.Name) string {
	return strings.ToLower(strings.Join(strings.Fields(name.ToRDNSequence().String()), " "))
}

// isSignedBy reports whether ca has the list's issuer name, and its key has signed the list.
func (l *list) isSignedBy(ca *x509.Certificate) bool {
	//lint:ignore SA1019 the counterpart of ParseDERCRL
	return l.issuer == nameKey(ca.Subject) && ca.CheckCRLSignature(l.signed) == nil
}

// isFromKeyOf reports whether the list's key identifier, if both have one, is that of ca.
func (l *list) isFromKeyOf(ca *x509.Certificate) bool {
	return l.keyID == "" || strings.Contains(l.keyID, string(ca.SubjectKeyId))
}

// signerAmong returns the CA that has signed the list, or nil.
func (l *list) signerAmong(cas []*x509.Certificate) *x509.Certificate {
	if i := slices.IndexFunc(cas, l.isSignedBy); i >= 0 {
		return cas[i]
	}
	return nil
}

// checkValid returns an error if RFC 5280 forbids the use of a list that ca has signed (5.2, 5.3
// and 6.3.3). An expired list stays valid: the CA may be offline, and its entries still hold.
func (l *list) checkValid(ca *x509.Certificate) error {
	if ca.KeyUsage != 0 && ca.KeyUsage&x509.KeyUsageCRLSign == 0 {
		return errors.New("the CA's key usage lacks cRLSign")
	}
	if l.unsupported != "" {
		return fmt.Errorf("its critical extension %s is not supported", l.unsupported)
	}
	return nil
}

// flaw describes what is wrong with a list of one of the CAs, or returns "". A file also has lists
// for the other kind of port, and for other steps of a CA rotation. Those are no flaw, and have
// neither the name nor the key of any of the CAs.
func (l *list) flaw(cas []*x509.Certificate) string {
	if signer := l.signerAmong(cas); signer != nil {
		if err := l.checkValid(signer); err != nil {
			return "applies only on this member, because " + err.Error()
		}
		return ""
	}
	for _, ca := range cas {
		//lint:ignore SA1019 the counterpart of ParseDERCRL
		if ca.CheckCRLSignature(l.signed) == nil {
			return fmt.Sprintf("is invalid, because the CA that has signed it is %q", ca.Subject)
		}
		if l.issuer == nameKey(ca.Subject) && l.isFromKeyOf(ca) {
			return "has an invalid signature"
		}
	}
	return ""
}

// listFile is the content of a file with revocation lists.
type listFile struct {
	lists []*list
	// certificates may be those of the intermediate CAs that have signed the lists.
	certificates []*x509.Certificate
	// damage is the result of DecodePEM.
	damage error
}

// parseListFile parses lists in PEM or in DER.
func parseListFile(data []byte) (*listFile, error) {
	f := &listFile{certificates: parseCertificates(data)}
	blocks, damage := DecodePEM(data)
	var encoded [][]byte
	for _, block := range blocks {
		if block.Type == "X509 CRL" {
			encoded = append(encoded, block.Bytes)
		}
	}
	if len(blocks) == 0 && damage == nil {
		encoded, damage = splitDER(data)
	}
	if len(encoded) == 0 && damage != nil {
		return nil, fmt.Errorf("invalid certificate revocation list: %w", damage)
	}
	if len(encoded) == 0 {
		return nil, errors.New("the file contains no certificate revocation list")
	}
	for _, der := range encoded {
		l, err := parseList(der)
		if err != nil {
			return nil, err
		}
		f.lists = append(f.lists, l)
	}
	f.damage = damage
	return f, nil
}

// splitDER splits concatenated lists in DER.
func splitDER(data []byte) (all [][]byte, damage error) {
	for len(bytes.TrimSpace(data)) > 0 {
		var value asn1.RawValue
		rest, err := asn1.Unmarshal(data, &value)
		if err != nil || value.Tag != asn1.TagSequence {
			return all, fmt.Errorf("the last %d bytes are neither PEM nor DER", len(data))
		}
		all = append(all, value.FullBytes)
		data = rest
	}
	return all, nil
}

// Entry is the latest statement of some lists about a serial number.
type Entry struct {
	Time      time.Time
	Withdrawn bool
}

// ParseEntries merges the entries of files with lists, by their serial numbers in hexadecimal. It
// disregards issuers and signatures, so it suits only the random serial numbers of "kvorum init".
func ParseEntries(files ...[]byte) (map[string]Entry, error) {
	all := make(map[string]Entry)
	for _, data := range files {
		f, err := parseListFile(data)
		if err != nil {
			return nil, err
		}
		if f.damage != nil {
			return nil, f.damage
		}
		for _, l := range f.lists {
			for id, s := range l.entries {
				known, found := all[id.serial]
				if !found || s.overrides(statement{known.Time, known.Withdrawn}) {
					all[id.serial] = Entry{s.time, s.withdrawn}
				}
			}
		}
	}
	return all, nil
}
