//go:build unix

package archive

import (
	"errors"
	"io/fs"
	"os"
	"testing"
)

func TestOthersCanReadOnlyEncryptedObjects(t *testing.T) {
	for data, wantOpen := range map[string]bool{"secret": false, agePrefix + "secret": true} {
		dir := t.TempDir()
		d, err := OpenDirectory(dir, true)
		earlier, claim := runName(1), runName(2)+claimName
		err = errors.Join(err, os.Chmod(dir, 0o777), os.Mkdir(d.at(earlier), 0o700),
			os.Chmod(d.at(earlier), 0o777), d.Create(t.Context(), claim, []byte(data)))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{earlier, runName(2), claim} {
			info, err := os.Stat(d.at(name))
			if err != nil {
				t.Fatal(err)
			}
			const groupAccess fs.FileMode = 0o060
			isOpen := info.Mode()&0o007 != 0
			if isOpen != wantOpen || info.Mode()&groupAccess != groupAccess {
				t.Errorf("after a write of %q, %s has the mode %v", data, name, info.Mode())
			}
		}
	}
}
