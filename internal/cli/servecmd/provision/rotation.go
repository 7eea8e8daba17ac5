package provision

import (
	"cmp"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// The steps of a CA rotation. The files of each step work with those of the previous one, so
// members and clients can install them in any order:
//
//	step    trusted CAs  signs  certificates
//	trust   old, new     old    unchanged
//	switch  new, old     new    reissued, with new keys
//	finish  new          new    unchanged
const (
	StepTrust  = "trust"
	StepSwitch = "switch"
	StepFinish = "finish"
)

// nextPrefix starts the names of the new CAs' files, which exist from StepTrust until StepFinish.
// Each step derives its files from them, so it can be repeated after an interruption.
const nextPrefix = "next-"

var authorityNames = []string{"ca", "peer-ca"}

// rotation is the state of the latest CA rotation.
type rotation struct {
	Step string `json:"step"`
	// Written is set once all files of the step exist. Only then may the next step begin.
	Written bool `json:"written"`
	// Retired has the fingerprints of the CAs that StepFinish removes. Other trusted CAs stay.
	Retired []string `json:"retired"`
	// Keyless is set if the old CAs cannot sign, because a key is lost or a CA has expired. The new
	// ones then sign from StepTrust on, but only what is missing.
	Keyless bool `json:"keyless,omitempty"`
	// Rebuilt is set if the ledger lacks the clients' certificates from the old CAs, because it was
	// lost. Unrevoked names the clients that have been removed in spite of that.
	Rebuilt   bool     `json:"rebuilt,omitempty"`
	Unrevoked []string `json:"unrevoked,omitempty"`
	// Undoing is set from StepUndo until the files of Step, which may be "", have been written.
	Undoing bool `json:"undoing,omitempty"`
}

func (r rotation) inProgress() bool { return r.Step == StepTrust || r.Step == StepSwitch }

func (r rotation) isComplete() bool { return r.Step == StepFinish && r.Written }

// removedCAs returns the fingerprints of the CAs that the members' files no longer have.
func (r rotation) removedCAs() []string {
	if r.Step != StepFinish {
		return nil
	}
	return r.Retired
}

// keepsCertificates reports whether reissuing a certificate would be premature.
func (r rotation) keepsCertificates() bool { return r.Step == StepTrust && r.Keyless }

// planRotation validates Request.RotateCA, and records it in the inventory.
func (d *directory) planRotation() error {
	requested, current := d.request.RotateCA, d.Rotation.Step
	previous := map[string]string{StepSwitch: StepTrust, StepFinish: StepSwitch}
	switch {
	case requested == "" || requested == current:
	case requested == StepUndo:
		if err := d.planUndo(); err != nil {
			return err
		}
	case requested != StepTrust && previous[requested] == "":
		return usage.Errorf("invalid --rotate-ca %q: expected %s, %s, %s or %s", requested,
			StepTrust, StepSwitch, StepFinish, StepUndo)
	case len(d.Created) == 0:
		return usage.Errorf("%s has no CA to rotate: check the directory's name", d.root)
	case d.Rotation.Undoing:
		return usage.Errorf("--rotate-ca %s was interrupted: first run it again", StepUndo)
	case requested == StepTrust && current != "" && !d.Rotation.isComplete():
		return usage.Errorf("a CA rotation is in progress: complete it with --rotate-ca %s, or "+
			"return to the previous step with --rotate-ca %s", StepFinish, StepUndo)
	case requested == StepTrust:
		if err := d.beginRotation(); err != nil {
			return err
		}
	case current != previous[requested] || !d.Rotation.Written:
		return usage.Errorf("--rotate-ca %s is out of order: first run --rotate-ca %s, and "+
			"install its files", requested, previous[requested])
	default:
		d.Rotation.Step, d.Rotation.Written = requested, false
	}
	r := d.request
	renews := r.Renew || r.RenewClients
	if d.Rotation.keepsCertificates() && (renews || len(r.Members)+len(r.SANs) > 0) {
		return usage.Errorf("the old CAs cannot sign, and clients may not trust the new ones yet: "+
			"run --rotate-ca %s before you renew certificates or add members; to add a member "+
			"that a rebuild has left out, repeat --rebuild-from with its copy", StepSwitch)
	}
	return nil
}

// checkAuthorities rejects a CA file from which a step would silently drop a CA.
func (d *directory) checkAuthorities() error {
	for _, name := range authorityNames {
		trusted, err := readTrusted(d.path(name + ".crt"))
		if isAbsent(err) { // plan has checked that it will be created
			continue
		}
		isRetired := func(ca *x509.Certificate) bool { return !d.Rotation.keeps(ca) }
		isSettled := d.Rotation.inProgress() && d.Rotation.Written
		if err == nil && isSettled && !slices.ContainsFunc(trusted, isRetired) {
			err = errors.New("it lacks the CA that the rotation replaces")
		}
		if err != nil {
			return d.damaged(name+".crt", err)
		}
	}
	return nil
}

func (d *directory) beginRotation() error {
	d.Rotation = rotation{Step: StepTrust}
	for _, name := range authorityNames {
		trusted, err := readTrusted(d.path(name + ".crt"))
		if err != nil {
			return d.damaged(name+".crt", err)
		}
		_, err = os.Stat(d.path(name + ".key"))
		if err != nil && !isAbsent(err) {
			return err
		}
		if err != nil || d.request.Now.After(trusted[0].NotAfter) {
			d.Rotation.Keyless = true
		}
		d.retire(trusted)
	}
	return nil
}

// retire selects the CA that signs, and those of an unfinished earlier rotation.
func (d *directory) retire(trusted []*x509.Certificate) {
	for i, ca := range trusted {
		if i == 0 || strings.Contains(ca.Subject.CommonName, d.Token) {
			d.Rotation.Retired = append(d.Rotation.Retired, fingerprint(ca))
		}
	}
}

func fingerprint(c *x509.Certificate) string { return health.Fingerprint(c.Raw) }

// mayLack reports whether a file in Created is not needed, because a rotation replaces it.
func (d *directory) mayLack(name string) bool {
	if strings.HasPrefix(name, nextPrefix) {
		return d.Rotation.Step == StepFinish || d.Rotation.Undoing
	}
	if len(d.copies) > 0 && filepath.Ext(name) == ".crt" { // writeCopies creates it
		return true
	}
	isKeyless := d.Rotation.Keyless && d.Rotation.inProgress()
	return isAuthorityKey(name) && (isKeyless || d.request.RotateCA == StepTrust)
}

func isAuthorityKey(name string) bool { return name == "ca.key" || name == "peer-ca.key" }

// loadSigner applies the current step to the files of a CA, and returns the CA that signs.
func (d *directory) loadSigner(name string) (authority, error) {
	if d.Rotation.Step == StepFinish && !d.Rotation.Written {
		if err := d.endRotation(name, d.Rotation.Retired); err != nil {
			return authority{}, err
		}
	}
	if !d.Rotation.inProgress() {
		return d.loadAuthority(name)
	}
	next, err := d.loadAuthority(nextPrefix + name)
	if err != nil {
		return authority{}, err
	}
	others, err := d.trustedExcept(name, []string{fingerprint(next.Leaf)})
	if err != nil {
		return authority{}, err
	}
	if d.Rotation.Step == StepTrust {
		next.bundle = slices.Concat(others, next.bundle)
		if err := d.write(name+".crt", next.bundle); err != nil || d.Rotation.Keyless {
			return next, err
		}
		return d.loadAuthority(name)
	}
	key, err := os.ReadFile(d.path(nextPrefix + name + ".key"))
	if err != nil {
		return authority{}, err
	}
	next.bundle = slices.Concat(next.bundle, others)
	return next, cmp.Or(d.write(name+".crt", next.bundle), d.write(name+".key", key))
}

// loadListSigners sets d.listSigners. A member that has missed a step trusts only one of the CAs of
// a rotation, and only the CA that has revoked a certificate can withdraw that.
func (d *directory) loadListSigners() error {
	d.listSigners = []authority{d.clientCA, d.peerCA}
	if !d.Rotation.inProgress() || d.Rotation.Keyless {
		return nil
	}
	prefix := nextPrefix
	if d.Rotation.Step == StepSwitch {
		prefix = previousDir + "/"
	}
	for _, name := range authorityNames {
		pair, err := d.loadPair(prefix + name)
		switch {
		case isAbsent(err): // release 0.6.0 kept no previousDir
		case err != nil:
			return d.damaged(prefix+name+".crt", err)
		case d.request.Now.Before(pair.Leaf.NotAfter):
			d.listSigners = append(d.listSigners, authority{Certificate: pair})
		}
	}
	return nil
}

// endRotation removes the CAs with the given fingerprints from NAME.crt, and the files of
// nextPrefix.
func (d *directory) endRotation(name string, fingerprints []string) error {
	remaining, err := d.trustedExcept(name, fingerprints)
	if err != nil {
		return err
	}
	if err := d.write(name+".crt", remaining); err != nil {
		return err
	}
	next := d.path(nextPrefix + name)
	return cmp.Or(os.RemoveAll(next+".key"), os.RemoveAll(next+".crt"))
}

// completeStep records that all files have been written.
func (d *directory) completeStep() error {
	if d.Rotation.Step == "" {
		d.Rotation = rotation{}
	}
	d.Rotation.Written, d.Rotation.Undoing = d.Rotation.Step != "", false
	if d.Rotation.inProgress() || d.request.RotateCA != "" {
		d.result.Rotation = &Rotation{Step: d.Rotation.Step, Keyless: d.Rotation.Keyless}
	}
	if err := d.saveInventory(); err != nil || d.Rotation.Step != StepTrust {
		return err
	}
	return os.RemoveAll(d.path(previousDir)) // the next StepSwitch saves the current files
}

// Rotation describes the step of a CA rotation whose files the directory has.
type Rotation struct {
	// Step is "" if StepUndo has canceled the rotation.
	Step string `json:"step"`
	// Keyless is set if the old CAs could no longer sign.
	Keyless bool `json:"keyless,omitempty"`
}

// trustedExcept returns the certificates of NAME.crt, but for those with the given fingerprints.
func (d *directory) trustedExcept(name string, fingerprints []string) (bundle []byte, _ error) {
	trusted, err := readCertificates(d.path(name + ".crt"))
	for _, ca := range trusted {
		if !slices.Contains(fingerprints, fingerprint(ca)) {
			bundle = append(bundle, encodePEM("CERTIFICATE", ca.Raw)...)
		}
	}
	return bundle, err
}

// authorityFiles lists the files of the CAs that must not be generated again.
func (d *directory) authorityFiles() (all []string) {
	for _, name := range authorityNames {
		all = append(all, name+".crt", name+".key")
		if d.Rotation.inProgress() {
			all = append(all, nextPrefix+name+".crt", nextPrefix+name+".key")
		}
	}
	return all
}

// authoritySubject returns the common name of a new CA. A trust store finds a CA by its subject,
// and may hold those of several clusters, and two of one cluster during a rotation.
func (d *directory) authoritySubject(name string) string {
	name, isNext := strings.CutPrefix(name, nextPrefix)
	subject := "Kvorum " + name + " " + d.Token
	if isNext {
		subject += " " + strings.ToLower(rand.Text()[:8])
	}
	return subject
}
