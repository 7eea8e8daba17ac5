package provision

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"os"
	"slices"

	"github.com/kvorum/kvorum/internal/util/usage"
)

// StepUndo is the Request.RotateCA that returns to the files of the previous step.
const StepUndo = "undo"

// previousDir has the CAs, certificates and keys that StepSwitch has replaced, under their former
// paths. It stays after StepFinish, because only the members show whether a step was premature.
const previousDir = "before-ca-rotation"

// planUndo selects the previous step. Until its files are written, Rotation.Undoing is set, so that
// any run completes them, and a repeated request goes back no further.
func (d *directory) planUndo() error {
	r := &d.Rotation
	_, err := os.Stat(d.path(previousDir + "/peer-ca.crt"))
	switch {
	case r.Undoing:
		return nil
	case len(r.Retired) == 0:
		return usage.Errorf("%s has no step of a CA rotation to undo", d.root)
	case r.Step == StepTrust && r.Keyless:
		return usage.Errorf("the old CAs cannot sign, so the rotation cannot be canceled: "+
			"continue with --rotate-ca %s", StepSwitch)
	case r.Step != StepTrust && err != nil:
		return usage.Errorf("cannot undo --rotate-ca %s without the files in %s, "+
			"which release 0.6.0 did not keep (%v): restore the directory from your copy, "+
			"or continue the rotation", r.Step, d.path(previousDir), err)
	}
	r.Step = map[string]string{StepFinish: StepSwitch, StepSwitch: StepTrust}[r.Step]
	r.Written, r.Undoing = false, true
	return nil
}

// rotatedFiles returns the certificates and keys that StepSwitch replaces. peer-ca.crt is the last.
func (d *directory) rotatedFiles() (names []string) {
	for _, name := range d.Clients {
		names = append(names, clientsDir+"/"+name+".key", clientsDir+"/"+name+".crt")
	}
	for _, m := range d.Members {
		for _, file := range memberCredentials {
			names = append(names, m.Name+"/"+file)
		}
	}
	return append(names, "ca.key", "peer-ca.key", "ca.crt", "peer-ca.crt")
}

// prepareStep brings the files into the state from which loadSigner derives the current step.
func (d *directory) prepareStep() error {
	switch r := d.Rotation; {
	case r.Written:
		return nil
	case r.Undoing && r.Step == "":
		return d.cancelRotation()
	case r.Undoing && r.Step == StepTrust:
		return d.copyFiles(previousDir+"/", "")
	case r.Undoing:
		return d.reopenRotation()
	case r.Step == StepSwitch:
		if _, err := os.Stat(d.path(previousDir + "/peer-ca.crt")); !isAbsent(err) {
			return err // an interrupted run has saved the files, and may have replaced some
		}
		return d.copyFiles("", previousDir+"/")
	}
	return nil
}

// copyFiles copies those of rotatedFiles that exist. It deletes the others at the target.
func (d *directory) copyFiles(from, to string) error {
	for _, name := range d.rotatedFiles() {
		data, err := os.ReadFile(d.path(from + name))
		if isAbsent(err) {
			err = os.RemoveAll(d.path(to + name))
		} else if err == nil {
			err = d.write(to+name, data)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// cancelRotation undoes StepTrust.
func (d *directory) cancelRotation() error {
	for _, name := range authorityNames {
		next, err := readCertificates(d.path(nextPrefix + name + ".crt"))
		if err != nil {
			return err
		}
		if len(next) > 0 {
			err = d.endRotation(name, []string{fingerprint(next[0])})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// reopenRotation undoes StepFinish.
func (d *directory) reopenRotation() error {
	for _, name := range authorityNames {
		current, err := d.loadAuthority(name)
		if err != nil {
			return err
		}
		key, keyErr := os.ReadFile(d.path(name + ".key"))
		former, formerErr := os.ReadFile(d.path(previousDir + "/" + name + ".crt"))
		if err := cmp.Or(keyErr, formerErr); err != nil {
			return fmt.Errorf("failed to undo --rotate-ca %s: %w", StepFinish, err)
		}
		err = cmp.Or(
			d.write(nextPrefix+name+".key", key),
			d.write(nextPrefix+name+".crt", encodePEM("CERTIFICATE", current.Leaf.Raw)),
			d.write(name+".crt", appendMissingCAs(current.bundle, d.onlyRetired(former))))
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *directory) onlyRetired(bundle []byte) (retired []byte) {
	for _, ca := range slices.DeleteFunc(parseCertificates(bundle), d.Rotation.keeps) {
		retired = append(retired, encodePEM("CERTIFICATE", ca.Raw)...)
	}
	return retired
}

// keeps reports whether StepFinish leaves a CA trusted.
func (r rotation) keeps(ca *x509.Certificate) bool {
	return !slices.Contains(r.Retired, fingerprint(ca))
}
