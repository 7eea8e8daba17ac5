package provision

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/kvorum/kvorum/internal/util/secret"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// parseArchiveKeys returns an error for a key file with which a member would not start.
func parseArchiveKeys(data []byte) (secret.KeyFile, error) {
	f, err := secret.ParseKeyFile(string(textutil.DecodeBOM(data)))
	if err != nil {
		return f, err
	}
	if len(f.Keys) == 0 {
		return f, errors.New("it has no key")
	}
	_, err = age.ParseIdentities(strings.NewReader(f.Text))
	return f, err
}

// checkArchiveKeys rejects an archive.key that is damaged, or has no key for new backups.
func (d *directory) checkArchiveKeys() error {
	data, err := os.ReadFile(d.path(archiveKey))
	if isAbsent(err) || d.Settings["archive"] == "" {
		return nil
	}
	var f secret.KeyFile
	if err == nil {
		f, err = parseArchiveKeys(data)
	}
	if err != nil {
		return d.damaged(archiveKey, err)
	}
	if len(f.Active) == 0 && !d.request.RotateArchiveKey {
		return fmt.Errorf("every key in %s is retired: add --rotate-archive-key",
			d.path(archiveKey))
	}
	return nil
}

// loadArchiveKeys returns the members' archive.key. It creates or rotates the directory's as
// needed.
func (d *directory) loadArchiveKeys() ([]byte, error) {
	data, err := d.readOrCreate(archiveKey, newArchiveKey)
	if err != nil {
		return nil, err
	}
	f, err := parseArchiveKeys(data)
	if err != nil || !d.request.RotateArchiveKey {
		return []byte(f.Text), err
	}
	key, err := age.GenerateHybridIdentity()
	if err != nil {
		return nil, err
	}
	data = fmt.Appendf(retireKeys(f), "%s\n", key)
	return data, d.write(archiveKey, data)
}

func newArchiveKey() ([]byte, error) {
	key, err := age.GenerateHybridIdentity()
	return fmt.Appendf(nil, "%s\n%s\n", secret.EncryptedOnly, key), err
}

// retireKeys marks every key of a key file as retired, and keeps its comments.
func retireKeys(f secret.KeyFile) (retired []byte) {
	for line := range strings.Lines(f.Text) {
		line = strings.TrimSpace(line)
		if slices.Contains(f.Keys, line) {
			retired = append(retired, secret.DecryptsOnly+"\n"...)
		}
		if line != secret.DecryptsOnly {
			retired = append(retired, line+"\n"...)
		}
	}
	return retired
}

// mergeKeyFiles returns a key file with the keys of all files. A rotation only adds keys, so the
// file with the most keys is the latest, and decides which ones encrypt.
func mergeKeyFiles(files []secret.KeyFile) []byte {
	latest := slices.MaxFunc(files, func(a, b secret.KeyFile) int {
		return len(a.Keys) - len(b.Keys)
	})
	merged := latest.Text
	for _, f := range files {
		for _, key := range f.Keys {
			if !strings.Contains(merged, key) {
				merged += fmt.Sprintf("\n%s\n%s\n", secret.DecryptsOnly, key)
			}
		}
	}
	return []byte(merged)
}

// retiredPublicKeys returns the public keys of the retired keys in a file.
func retiredPublicKeys(f secret.KeyFile) (keys []string) {
	for _, secretKey := range f.Keys {
		if slices.Contains(f.Active, secretKey) {
			continue
		}
		if key, err := age.ParseX25519Identity(secretKey); err == nil {
			keys = append(keys, key.Recipient().String())
		} else if key, err := age.ParseHybridIdentity(secretKey); err == nil {
			keys = append(keys, key.Recipient().String())
		}
	}
	return keys
}
