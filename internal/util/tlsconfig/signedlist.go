package tlsconfig

import (
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"slices"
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

// signedList is a certificate revocation list whose signature has been verified.
type signedList struct {
	der     []byte
	issuer  *x509.Certificate
	revoked serials
}

// verifyList parses a list in DER, which one of the CAs must have signed.
func verifyList(der []byte, cas []*x509.Certificate) (signedList, error) {
	//lint:ignore SA1019 ParseRevocationList rejects version 1, which OpenSSL writes by default
	parsed, err := x509.ParseDERCRL(der)
	if err != nil {
		return signedList{}, fmt.Errorf("invalid certificate revocation list: %w", err)
	}
	for _, ca := range cas {
		//lint:ignore SA1019 the counterpart of ParseDERCRL
		if ca.CheckCRLSignature(parsed) != nil {
			continue
		}
		list := signedList{der: der, issuer: ca, revoked: make(serials)}
		for _, entry := range parsed.TBSCertList.RevokedCertificates {
			list.revoked[serialKey(entry.SerialNumber)] = struct{}{}
		}
		return list, nil
	}
	return signedList{}, errors.New("no trusted CA has signed the revocation list")
}

// isCoveredBy reports whether the other lists of its CA have all entries of l. Lists of different
// CAs do not count, because a rotation removes one of the CAs together with its lists.
func (l signedList) isCoveredBy(others []signedList) bool {
	sameCA := slices.DeleteFunc(slices.Clone(others), func(other signedList) bool {
		return !l.issuer.Equal(other.issuer)
	})
	for serial := range l.revoked {
		hasEntry := func(other signedList) bool {
			_, found := other.revoked[serial]
			return found
		}
		if !slices.ContainsFunc(sameCA, hasEntry) {
			return false
		}
	}
	return len(sameCA) > 0
}

// withList returns the lists with the entries of one more. Each list of the result has an entry
// that the others of its CA lack, or is that CA's only list.
//
// A CA omits the entries of expired certificates, so no single list may cover an earlier one. The
// earlier list cannot simply be dropped, because it does not show when a certificate expires.
func withList(lists []signedList, added signedList) []signedList {
	if added.isCoveredBy(lists) {
		return lists
	}
	var needed []signedList
	all := append(lists, added)
	for i, list := range all {
		if !list.isCoveredBy(slices.Concat(needed, all[i+1:])) {
			needed = append(needed, list)
		}
	}
	return needed
}

// splitLists returns the lists in a PEM file, or the file itself if it is not PEM.
func splitLists(data []byte) (lists [][]byte) {
	for _, block := range blocksOf(data, "X509 CRL") {
		lists = append(lists, block.Bytes)
	}
	if len(lists) == 0 {
		return [][]byte{data}
	}
	return lists
}
