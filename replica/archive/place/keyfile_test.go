package place

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/kvorum/kvorum/internal/util/secret"
	"github.com/kvorum/kvorum/replica/archive"
)

func TestRetiredKeyOnlyDecrypts(t *testing.T) {
	old, err1 := age.GenerateX25519Identity()
	current, err2 := age.GenerateX25519Identity()
	must(t, errors.Join(err1, err2))
	dir := t.TempDir()
	open := func(lines ...any) (archive.Store, error) {
		file := filepath.Join(t.TempDir(), "keys")
		replaceFile(t, file, fmt.Sprintf(strings.Repeat("%s\r\n", len(lines)), lines...))
		return Open(dir, file, true)
	}
	leaked, err1 := open(old)
	rotated, err2 := open(secret.DecryptsOnly, "# a remark", old, current)
	must(t, errors.Join(err1, err2))
	must(t, leaked.Put(t.Context(), "1/earlier", []byte("content")))
	must(t, rotated.Put(t.Context(), "2/later", []byte("content")))
	for _, name := range []string{"1/earlier", "2/later"} {
		_, err := rotated.Read(t.Context(), name)
		must(t, err)
	}
	if _, err := leaked.Read(t.Context(), "2/later"); !errors.Is(err, archive.ErrKey) {
		t.Errorf("the retired key reads a new object with the error %v", err)
	}
	if _, err := open(secret.DecryptsOnly, old); err == nil {
		t.Error("a file without a key for new objects was accepted")
	}
}
