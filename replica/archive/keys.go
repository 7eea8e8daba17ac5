package archive

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
)

// An archive can contain runs that are encrypted with different keys. A run that cannot be
// decrypted is locked. A recorder continues after a locked run only if the run belongs to its
// own group, which the name of the run's owner object shows without a key.

// Encrypter is implemented by a Store that encrypts objects, such as one from package place with a
// key file. A wrapper of such a store must implement it too. The stores that Below and Around
// return do not, so examine a store with IsEncrypted, PublicKeys and UnencryptedReads.
type Encrypter interface {
	// Current reports whether an object is encrypted with the store's current key.
	Current(ctx context.Context, name string) (bool, error)
	// PublicKeys returns the keys for which new objects are encrypted.
	PublicKeys() []string
	// UnencryptedReads returns how many unencrypted objects with data were read.
	UnencryptedReads() int64
}

// encrypterOf returns the encrypting layer of a store, or nil, and the prefix that the
// store's objects have in that layer.
func encrypterOf(s Store) (e Encrypter, prefix string) {
	if v, ok := s.(view); ok {
		e, prefix = encrypterOf(v.store)
		return e, prefix + v.prefix
	}
	e, _ = s.(Encrypter)
	return e, ""
}

// IsEncrypted reports whether a store encrypts new objects.
func IsEncrypted(s Store) bool {
	e, _ := encrypterOf(s)
	return e != nil
}

// UnencryptedReads returns how many objects with unencrypted data a store with a key has read.
func UnencryptedReads(s Store) int64 {
	if e, _ := encrypterOf(s); e != nil {
		return e.UnencryptedReads()
	}
	return 0
}

// PublicKeys returns the keys for which a store encrypts new objects, or nil if it does not.
func PublicKeys(s Store) []string {
	if e, _ := encrypterOf(s); e != nil {
		return e.PublicKeys()
	}
	return nil
}

// needsRekey reports whether an object was written before the current key was introduced.
func needsRekey(ctx context.Context, s Store, n name) (bool, error) {
	e, prefix := encrypterOf(s)
	if e == nil {
		return false, nil
	}
	current, err := e.Current(ctx, prefix+n.String())
	if isLost(err) {
		return true, nil
	}
	return !current, err
}

const (
	// fingerprintBytes is the length of a fingerprint, which is a truncated SHA-256.
	fingerprintBytes = 8
	// maxFingerprints keeps the name of an owner object within the limits of file systems.
	maxFingerprints = 9
)

// fingerprints identify this group without revealing its name or its signs.
func (r *Recorder) fingerprints() (out []string) {
	signs := []string{""}
	if r.cfg.Signs != nil {
		signs = r.cfg.Signs()
	}
	for _, sign := range signs {
		out = append(out, fingerprint(r.cfg.Group+"\x00"+sign))
	}
	return out
}

func fingerprint(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:fingerprintBytes])
}

func isHex(text string) bool { return strings.Trim(text, "0123456789abcdef") == "" }

// writeOwner writes the owner object of the run if the store encrypts.
func (w *recording) writeOwner(ctx context.Context) error {
	if !IsEncrypted(w.to) {
		return nil
	}
	all := w.fingerprints()
	n := name{kind: kindOwner, run: w.run}
	n.owner = strings.Join(all[:min(len(all), maxFingerprints)], "")
	return put(ctx, w.to, n, encodeObject(n, nil))
}

// endsLocked reports whether the newest run is locked.
func (c *Catalog) endsLocked() bool {
	r, n := c.lastLocked(), len(c.Histories)
	return r != nil && (n == 0 || c.Histories[n-1].lastRun() < r.number)
}

// errLocked is returned when a recorder must not continue after a locked run.
var errLocked = errors.New("cannot continue the encrypted archive")

// checkLocked returns errLocked if the newest run is locked, unless this group has merely
// changed its key.
func (r *Recorder) checkLocked(c *Catalog) error {
	if !c.endsLocked() {
		return nil
	}
	run := c.lastLocked()
	if !IsEncrypted(r.cfg.Store) { // a forgotten flag must not expose data
		return fmt.Errorf("%w: this member has no key: restart it with --archive-key, or, to "+
			"turn encryption off, start the members with another --archive", errLocked)
	}
	if run.owner == "" { // it may be unencrypted, so that no key would help
		return fmt.Errorf("%w: %w; correct the --archive-key file and restart the members, or "+
			"start them with another --archive", errLocked, run.locked)
	}
	for _, own := range r.fingerprints() {
		// A locked run that follows a claim of this leader was written by a copy of the group.
		if strings.Contains(run.owner, own) && !r.claimed {
			// This member may have the new key, or may not have been restarted with it yet. A
			// backup with the old key is better than none.
			r.cfg.Logger.Warn("the archive key has changed; starting a new history with a base "+
				"snapshot; keep both keys, and restart every member with the current key file",
				"archive", r.cfg.Store.String(), "previous-run", run.number)
			return nil
		}
	}
	return fmt.Errorf("%w: run %d was written with another key: add that key to the "+
		"--archive-key file and restart the members, or start them with another --archive",
		errLocked, run.number)
}
