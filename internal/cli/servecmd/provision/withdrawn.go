package provision

import (
	"encoding/json"
	"errors"
	"os"
	"slices"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/util/secret"
)

// ReadWithdrawn returns the credentials that a directory has revoked or retired.
func ReadWithdrawn(dir string) (w health.Withdrawn, _ error) {
	d := &directory{root: dir}
	data, err := os.ReadFile(d.path(inventoryFile))
	if err == nil {
		err = json.Unmarshal(data, &d.inventory)
	}
	if err != nil {
		return w, d.damaged(inventoryFile, err)
	}
	if _, err := os.Stat(d.path(ledgerFile)); err != nil && slices.Contains(d.Created, ledgerFile) {
		return w, d.missing(ledgerFile, errors.Unwrap(err))
	}
	if err := d.loadLedger(); err != nil {
		return w, err
	}
	for _, r := range d.ledger.Revoked {
		w.Revoked = append(w.Revoked, string(r.Serial))
	}
	w.CAs, w.Unrevoked = d.Rotation.removedCAs(), d.Rotation.Unrevoked
	w.Rebuilt = d.Rotation.Rebuilt
	if w.Rebuilt {
		w.CAs = d.Rotation.Retired
	}
	for _, name := range authorityNames {
		trusted, err := readCertificates(d.path(name + ".crt"))
		if err != nil {
			return w, err
		}
		var bundle []string
		for _, ca := range trusted {
			bundle = append(bundle, fingerprint(ca))
		}
		w.CurrentCAs = append(w.CurrentCAs, bundle...)
		if d.Rotation.inProgress() {
			w.Step, w.StepCAs = d.Rotation.Step, append(w.StepCAs, bundle)
		}
	}
	// There may be no backup, or the operator may keep its key offline.
	var keys secret.KeyFile
	data, err = readText(d.path(archiveKey))
	if err == nil {
		keys, err = secret.ParseKeyFile(string(data))
	}
	if err != nil && !isAbsent(err) {
		return w, d.damaged(archiveKey, err)
	}
	for _, key := range retiredPublicKeys(keys) {
		w.ArchiveKeys = append(w.ArchiveKeys, health.Fingerprint([]byte(key)))
	}
	return w, nil
}
