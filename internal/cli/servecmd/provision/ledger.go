package provision

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// ledgerFile is separate from the inventory, whose unknown fields release 0.5.0 would drop.
const ledgerFile = "certificates.json"

// ledger is the content of ledgerFile. Fields may only be added.
type ledger struct {
	// Incomplete is set if release 0.5.0, which kept no record, may have created the directory.
	Incomplete bool `json:"incomplete,omitempty"`
	// Issued has the entries that would revoke all certificates which were ever stored at a path
	// such as clients/app: the serial number and the tlsconfig.KeySerial of each.
	Issued map[string][]serial `json:"issued"`
	// Revoked has the entries in effect. An expired certificate stays listed, in case a clock is
	// wrong.
	Revoked []revocation `json:"revoked"`
	// Withdrawn has each revocation that has been withdrawn. It only grows.
	Withdrawn []revocation `json:"withdrawn,omitempty"`
	// Removals has the latest removal of each name. Release 0.6.0 recorded none.
	Removals map[string]removal `json:"removals,omitempty"`
}

type revocation struct {
	Serial serial    `json:"serial"`
	Time   time.Time `json:"time"`
	// Moved is set if the certificate is that of a member's former machine.
	Moved bool `json:"moved,omitempty"`
}

// removal has what is needed to undo Request.Remove.
type removal struct {
	// Member is nil for a client.
	Member *Member `json:"member,omitempty"`
	// Issued has the entries that were moved from ledger.Issued to ledger.Revoked.
	Issued map[string][]serial `json:"issued"`
}

// serial is a serial number in hexadecimal.
type serial string

func serialOf(n *big.Int) serial { return serial(n.Text(16)) }

// number returns nil if s is invalid.
func (s serial) number() *big.Int {
	n, _ := new(big.Int).SetString(string(s), 16)
	return n
}

func (l *ledger) isRevoked(s serial) bool {
	return slices.ContainsFunc(l.Revoked, func(r revocation) bool { return r.Serial == s })
}

// withdrawnUntil returns the time of the latest withdrawn revocation of s, or the zero time.
func (l *ledger) withdrawnUntil(s serial) (latest time.Time) {
	for _, r := range l.Withdrawn {
		if r.Serial == s && r.Time.After(latest) {
			latest = r.Time
		}
	}
	return latest
}

func (l *ledger) revoke(r revocation) {
	if l.isRevoked(r.Serial) {
		return
	}
	r.Time = r.Time.UTC().Truncate(time.Second)
	// Members order the statements by their times, so no clock may put this before a withdrawal.
	if withdrawn := l.withdrawnUntil(r.Serial); !r.Time.After(withdrawn) {
		r.Time = withdrawn.Add(time.Second)
	}
	l.Revoked = append(l.Revoked, r)
}

// withdraw withdraws all revocations of s up to now, which another tool may have made too. It
// returns false if the ledger already had s as withdrawn.
func (l *ledger) withdraw(s serial, now time.Time) (undone bool) {
	until := now.UTC().Truncate(time.Second)
	undone = l.withdrawnUntil(s).IsZero()
	if i := slices.IndexFunc(l.Revoked, func(r revocation) bool { return r.Serial == s }); i >= 0 {
		if l.Revoked[i].Time.After(until) {
			until = l.Revoked[i].Time
		}
		l.Revoked, undone = slices.Delete(l.Revoked, i, i+1), true
	}
	if until.After(l.withdrawnUntil(s)) {
		l.Withdrawn = append(l.Withdrawn, revocation{Serial: s, Time: until})
	}
	return undone
}

// certificatePaths returns the paths, without an extension, that the certificates of a member or a
// client can have. No member has the name of a client.
func certificatePaths(name string) []string {
	return []string{clientsDir + "/" + name, name + "/server", name + "/peer", name + "/root"}
}

func (d *directory) loadLedger() error {
	d.ledger = ledger{Issued: make(map[string][]serial), Removals: make(map[string]removal)}
	data, err := os.ReadFile(d.path(ledgerFile))
	if errors.Is(err, fs.ErrNotExist) { // plan has checked that it never existed
		d.ledger.Incomplete = len(d.Created) > 0
		if len(d.copies) > 0 {
			d.ledger.Incomplete = slices.ContainsFunc(d.copies, func(c memberCopy) bool {
				return !c.config.Given(listSetting)
			})
		}
		return nil
	}
	if err == nil {
		err = json.Unmarshal(data, &d.ledger)
	}
	if err == nil && d.ledger.Issued == nil {
		err = errors.New("required fields are missing")
	}
	for _, r := range slices.Concat(d.ledger.Revoked, d.ledger.Withdrawn) {
		if err == nil && r.Serial.number() == nil {
			err = fmt.Errorf("invalid serial number %q", r.Serial)
		}
	}
	if err != nil {
		return d.damaged(ledgerFile, err)
	}
	return nil
}

// recordCertificates adds the certificates in the directory to the ledger. A run calls it before
// it replaces any certificate, which covers those of an interrupted run and of release 0.5.0.
func (d *directory) recordCertificates() error {
	names := slices.Concat(d.Clients, d.request.Remove)
	for _, m := range d.Members {
		names = append(names, m.Name)
	}
	for _, name := range names {
		for _, path := range certificatePaths(name) {
			certificates, err := readCertificates(d.path(path + ".crt"))
			if err != nil {
				return err
			}
			if len(certificates) > 0 {
				d.ledger.record(path, certificates[0])
			}
		}
	}
	return nil
}

func (l *ledger) record(path string, c *x509.Certificate) {
	for _, s := range entriesOf(c) {
		l.recordEntry(path, s)
	}
}

func (l *ledger) recordEntry(path string, s serial) {
	if !slices.Contains(l.Issued[path], s) {
		l.Issued[path] = append(l.Issued[path], s)
	}
}

// entriesOf returns the entries that revoke a certificate and its key.
func entriesOf(c *x509.Certificate) []serial {
	return []serial{serialOf(c.SerialNumber), serialOf(tlsconfig.KeySerial(c))}
}

func (d *directory) saveLedger() error {
	data, err := json.MarshalIndent(d.ledger, "", "  ")
	if err != nil {
		return err
	}
	return d.write(ledgerFile, append(data, '\n'))
}

// readCertificates returns the valid certificates in a PEM file, and none if the file does not
// exist.
func readCertificates(path string) ([]*x509.Certificate, error) {
	data, err := readText(path)
	if err != nil && !isAbsent(err) {
		return nil, fmt.Errorf("failed to read a certificate: %w", err)
	}
	return parseCertificates(data), nil
}

// readTrusted returns the CAs in a file, which must have no other content that resembles one.
func readTrusted(path string) ([]*x509.Certificate, error) {
	data, err := readText(path)
	if err != nil {
		return nil, err
	}
	blocks, err := tlsconfig.DecodePEM(data)
	if err != nil {
		return nil, err
	}
	var all []*x509.Certificate
	for _, block := range blocks {
		if block.Type != "CERTIFICATE" {
			continue
		}
		ca, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		all = append(all, ca)
	}
	if len(all) == 0 {
		return nil, errors.New("it has no certificate")
	}
	return all, nil
}

// readText reads a file as a member does, which accepts the byte order mark of a Windows editor.
func readText(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	return textutil.DecodeBOM(data), err
}

// isAbsent also covers a path below a file, as for a client with the name of a file.
func isAbsent(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

func parseCertificates(data []byte) (all []*x509.Certificate) {
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, c)
		}
	}
	return all
}
