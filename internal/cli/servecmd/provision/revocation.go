package provision

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"math/big"
	"os"
	"slices"

	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// revokedFile has the revocation lists of both CAs. The members' listSetting names it.
const (
	revokedFile = "revoked.crl"
	// joiningFile is the revokedFile of a machine's first installation, if it must differ.
	joiningFile = "revoked-joining.crl"
	listSetting = "shared-crl-file"
)

// revokeRemoved revokes every certificate of the members and clients that the request removes. The
// ledger is durable before their files are deleted.
func (d *directory) revokeRemoved() error {
	if err := d.recordCertificates(); err != nil {
		return err
	}
	d.revokedBefore = len(d.ledger.Revoked)
	for _, name := range d.request.Remove {
		d.revokeName(name)
	}
	d.result.PredatesRevocation = d.ledger.Incomplete
	if len(d.Created) == 0 { // a new directory must get its inventory first
		return nil
	}
	return d.saveLedger()
}

func (d *directory) revokeName(name string) {
	described, record := d.describeRemoval(name), removal{Issued: make(map[string][]serial)}
	for _, path := range certificatePaths(name) {
		for _, s := range d.ledger.Issued[path] {
			d.ledger.revoke(revocation{s, d.request.Now, described.Moved})
			record.Issued[path] = append(record.Issued[path], s)
		}
		delete(d.ledger.Issued, path)
	}
	if len(record.Issued) == 0 {
		if _, isRepeated := d.ledger.Removals[name]; !isRepeated {
			d.warn("cannot revoke the certificates of %s, because the directory has no record of "+
				"any: if one has leaked, rotate the CAs with --rotate-ca", name)
		}
		return
	}
	// A run that was interrupted after saving the ledger has moved the earlier certificates.
	if earlier := d.ledger.Removals[name]; earlier.overlaps(record) {
		for path, entries := range earlier.Issued {
			entries = slices.Concat(entries, record.Issued[path])
			record.Issued[path] = slices.Compact(slices.Sorted(slices.Values(entries)))
		}
	}
	hasName := func(m Member) bool { return m.Name == name }
	if i := slices.IndexFunc(d.formerMembers, hasName); i >= 0 {
		record.Member = &d.formerMembers[i]
	}
	d.ledger.Removals[name] = record
	d.result.Revoked = append(d.result.Revoked, described)
	if described.Partial && !slices.Contains(d.Rotation.Unrevoked, name) {
		d.Rotation.Unrevoked = append(d.Rotation.Unrevoked, name)
	}
}

func (r removal) overlaps(other removal) bool {
	for path, entries := range r.Issued {
		isShared := func(s serial) bool { return slices.Contains(other.Issued[path], s) }
		if slices.ContainsFunc(entries, isShared) {
			return true
		}
	}
	return false
}

// Removal describes a member or a client whose certificates a request has revoked.
type Removal struct {
	Name     string `json:"name"`
	IsMember bool   `json:"is_member,omitempty"`
	// Reissued is set if the name has new certificates, and Moved if it also has a new address.
	Reissued bool `json:"reissued,omitempty"`
	Moved    bool `json:"moved,omitempty"`
	// Partial is set if the certificates from before a rebuild stay valid until StepFinish.
	Partial bool `json:"partial,omitempty"`
}

func (d *directory) describeRemoval(name string) Removal {
	hasName := func(m Member) bool { return m.Name == name }
	before := slices.IndexFunc(d.formerMembers, hasName)
	after := slices.IndexFunc(d.Members, hasName)
	r := Removal{Name: name, IsMember: before >= 0}
	r.Reissued = after >= 0 || slices.Contains(d.Clients, name)
	// The copies have the keys of the members, but not those of the clients.
	r.Partial = !r.IsMember && d.Rotation.Rebuilt && d.Rotation.inProgress()
	if before >= 0 && after >= 0 {
		r.Moved = d.formerMembers[before].url(peerPort) != d.Members[after].url(peerPort)
	}
	return r
}

// writeLists writes revokedFile to the directory and to those of the members.
//
// The former machine of a moved member serves until the new one has replaced it. A new machine must
// not bring that revocation along, whichever member it replaces. It gets the complete lists from
// its peers, once the operator has installed them on one.
func (d *directory) writeLists() error {
	all := d.ledger.Revoked
	isMoved := func(r revocation) bool { return r.Moved }
	withoutMoves := slices.DeleteFunc(slices.Clone(all), isMoved)
	// If all members have moved, the cluster is restored, and no other member could bring the list.
	anyStays := slices.ContainsFunc(d.Members, func(m Member) bool { return !d.hasMoved(m) })
	for _, m := range d.Members {
		own := all
		if d.hasMoved(m) && anyStays {
			own = all[:d.revokedBefore]
		}
		err := d.writeList(m.Name+"/"+revokedFile, own)
		if err != nil {
			return err
		}
		if m.Joins && anyStays && len(withoutMoves) < len(all) {
			err = d.writeList(m.Name+"/"+joiningFile, withoutMoves)
		} else {
			err = os.RemoveAll(d.path(m.Name + "/" + joiningFile))
		}
		if err != nil {
			return err
		}
	}
	return d.writeList(revokedFile, all)
}

func (d *directory) hasMoved(m Member) bool {
	return slices.ContainsFunc(d.result.Revoked, func(r Removal) bool {
		return r.Name == m.Name && r.Moved
	})
}

// withListSetting adds listSetting to a member's kvorum.yaml from release 0.5.0. That happens only
// before the member's first list, so that the operator can remove the setting again.
func (d *directory) withListSetting(m Member, text []byte) ([]byte, error) {
	if bytes.Contains(text, []byte("\n"+listSetting+":")) {
		return text, nil
	}
	if _, err := os.Stat(d.path(m.Name + "/" + revokedFile)); !isAbsent(err) {
		return text, err
	}
	return withSettings(text, map[string]string{listSetting: configDir + "/" + revokedFile}), nil
}

// writeList writes a file with the lists of each of d.listSigners, in PEM. Each has all entries. A
// new CA can revoke the certificates of one whose key is lost, because the entry for a key matches
// under any issuer.
func (d *directory) writeList(name string, revoked []revocation) error {
	// Signatures are random, so signing a list again would change the file on every run.
	written, _ := os.ReadFile(d.path(name))
	d.signed = append(d.signed, parseLists(written)...)
	var file []byte
	for _, ca := range d.listSigners {
		for _, template := range d.listTemplates(revoked) {
			i := slices.IndexFunc(d.signed, func(l *x509.RevocationList) bool {
				return sameEntries(l, template) && l.CheckSignatureFrom(listIssuer(ca)) == nil
			})
			if i < 0 {
				i = len(d.signed)
				if err := d.signList(template, ca); err != nil {
					return fmt.Errorf("failed to sign %s: %w", name, err)
				}
			}
			file = append(file, encodePEM("X509 CRL", d.signed[i].Raw)...)
		}
	}
	return d.write(name, file)
}

// signList appends a list to d.signed.
func (d *directory) signList(template *x509.RevocationList, ca authority) error {
	// The CA is offline, so a list must not expire before the next revocation.
	template.NextUpdate = ca.Leaf.NotAfter
	der, err := x509.CreateRevocationList(rand.Reader, template, listIssuer(ca),
		ca.PrivateKey.(crypto.Signer))
	if err != nil {
		return err
	}
	list, err := x509.ParseRevocationList(der)
	d.signed = append(d.signed, list)
	return err
}

// deltaOfFirstList is the extension of a list that has all changes since the empty list number 1.
var deltaOfFirstList = pkix.Extension{
	Id: asn1.ObjectIdentifier{2, 5, 29, 27}, Critical: true, Value: []byte{asn1.TagInteger, 1, 1},
}

// listTemplates returns the complete list. If there are withdrawals, it also returns a delta list,
// which is the only kind in which RFC 5280 allows them (5.3.1).
func (d *directory) listTemplates(revoked []revocation) []*x509.RevocationList {
	complete := &x509.RevocationList{
		// A withdrawal replaces a revocation, and must raise the number too.
		Number:     big.NewInt(int64(1 + len(revoked) + 2*len(d.ledger.Withdrawn))),
		ThisUpdate: d.request.Now.Add(-clockSkew),
	}
	for _, r := range revoked {
		complete.RevokedCertificateEntries = append(complete.RevokedCertificateEntries,
			x509.RevocationListEntry{SerialNumber: r.Serial.number(), RevocationTime: r.Time})
	}
	delta := *complete
	delta.ExtraExtensions = []pkix.Extension{deltaOfFirstList}
	delta.RevokedCertificateEntries = slices.Clone(complete.RevokedCertificateEntries)
	for _, r := range d.ledger.Withdrawn {
		if !d.ledger.isRevoked(r.Serial) && r.Time.Equal(d.ledger.withdrawnUntil(r.Serial)) {
			delta.RevokedCertificateEntries = append(delta.RevokedCertificateEntries,
				x509.RevocationListEntry{
					SerialNumber: r.Serial.number(), RevocationTime: r.Time,
					ReasonCode: tlsconfig.RemoveFromCRL,
				})
		}
	}
	if sameEntries(complete, &delta) {
		return []*x509.RevocationList{complete}
	}
	return []*x509.RevocationList{complete, &delta}
}

func sameEntries(a, b *x509.RevocationList) bool {
	return slices.EqualFunc(a.RevokedCertificateEntries, b.RevokedCertificateEntries,
		func(x, y x509.RevocationListEntry) bool {
			return x.SerialNumber.Cmp(y.SerialNumber) == 0 && x.ReasonCode == y.ReasonCode &&
				x.RevocationTime.Equal(y.RevocationTime)
		})
}

// listIssuer lets a CA from another tool sign a list. OpenSSL omits the key usage by default, which
// permits every use, but package x509 requires it.
func listIssuer(ca authority) *x509.Certificate {
	issuer := *ca.Leaf
	issuer.KeyUsage |= x509.KeyUsageCRLSign
	if len(issuer.SubjectKeyId) == 0 {
		issuer.SubjectKeyId = tlsconfig.KeySerial(ca.Leaf).Bytes()
	}
	return &issuer
}

func parseLists(file []byte) (all []*x509.RevocationList) {
	for block, rest := pem.Decode(file); block != nil; block, rest = pem.Decode(rest) {
		if list, err := x509.ParseRevocationList(block.Bytes); err == nil {
			all = append(all, list)
		}
	}
	return all
}

// dropUnsafeKey deletes NAME.key if a certificate for it would be worthless, so that a new key is
// generated.
func (d *directory) dropUnsafeKey(name string, ca authority) error {
	certificates, err := readCertificates(d.path(name + ".crt"))
	if err != nil || len(certificates) == 0 {
		return err
	}
	// An interrupted run may have revoked the key without deleting it.
	isRevoked := d.ledger.isRevoked(serialOf(tlsconfig.KeySerial(certificates[0])))
	// The key was stored beside that of the former CA, so it has leaked if that one has.
	isRotated := d.Rotation.Step == StepSwitch && certificates[0].CheckSignatureFrom(ca.Leaf) != nil
	if isRevoked || isRotated {
		return os.RemoveAll(d.path(name + ".key"))
	}
	return nil
}
