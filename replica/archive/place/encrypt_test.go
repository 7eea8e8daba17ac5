package place

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/kvorum/kvorum/replica/archive"
)

// TestEncryption checks that reading requires the key, and that corruption is not reported as a
// wrong key.
func TestEncryption(t *testing.T) {
	keys := make([]string, 2)
	for i := range keys {
		identity, err := age.GenerateX25519Identity()
		if err != nil {
			t.Fatal(err)
		}
		keys[i] = filepath.Join(t.TempDir(), "key")
		replaceFile(t, keys[i], "# made\n"+identity.String()+"\n")
	}
	dir := t.TempDir()
	ctx := t.Context()
	s, err := Open(dir, keys[0], false)
	if err != nil {
		t.Fatal(err)
	}
	secret := []byte("a secret")
	if err := errors.Join(s.Create(ctx, "a", secret), s.Put(ctx, "b", secret)); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"a", "b"} {
		if got, err := s.Read(ctx, name); err != nil || !bytes.Equal(got, secret) {
			t.Errorf("%q, %v", got, err)
		}
		raw, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil || bytes.Contains(raw, secret) {
			t.Errorf("the store sees %q, %v", raw, err)
		}
	}
	other, err := Open(dir, keys[1], false)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := other.Read(ctx, "a"); !errors.Is(err, errKey) ||
		errors.Is(err, archive.ErrDamaged) {
		t.Errorf("with another key: %v", err)
	}
	raw, _ := os.ReadFile(filepath.Join(dir, "a"))
	for i := range raw {
		raw[i] ^= 1
		if err := os.WriteFile(filepath.Join(dir, "a"), raw, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Read(ctx, "a"); !errors.Is(err, archive.ErrDamaged) {
			t.Errorf("byte %d flipped: %v", i, err)
		}
		raw[i] ^= 1
	}
	raw[9] ^= 1
	if err := os.WriteFile(filepath.Join(dir, "a"), raw, 0o600); err != nil {
		t.Fatal(err)
	}
	if s, err = Open(dir, keys[0], false); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Read(ctx, "a"); !errors.Is(err, archive.ErrDamaged) {
		t.Errorf("corrupt object on the first read: %v", err)
	}
	if _, err := Open(dir, filepath.Join(dir, "b"), false); err == nil ||
		!strings.Contains(err.Error(), "age-keygen") {
		t.Errorf("a file without a key: %v", err)
	}
}

// TestKeyRotation turns encryption on, adds a key, and then adds a post-quantum key.
func TestKeyRotation(t *testing.T) {
	first, err1 := age.GenerateX25519Identity()
	second, err2 := age.GenerateX25519Identity()
	postQuantum, err3 := age.GenerateHybridIdentity()
	must(t, errors.Join(err1, err2, err3))
	dir := t.TempDir()
	open := func(keys ...fmt.Stringer) archive.Store {
		var text, file string
		for _, key := range keys {
			text += key.String() + "\r\n"
		}
		if text != "" {
			file = filepath.Join(t.TempDir(), "keys")
			replaceFile(t, file, text)
		}
		s, err := Open(dir, file, true)
		must(t, err)
		return s
	}
	all := open(first, postQuantum, second)
	const content = plainPrefix + "1 content"
	for i, s := range []archive.Store{open(), open(first), open(second, first), all} {
		must(t, s.Put(t.Context(), fmt.Sprintf("run-%d/claim", i), []byte(content)))
		must(t, s.Put(t.Context(), fmt.Sprintf("run-%d/end", i), []byte(content)))
	}
	for i, writer := range []archive.Store{all, open()} {
		name := fmt.Sprintf("run-0/log-%d", i)
		must(t, writer.Put(t.Context(), name, []byte(content)))
		_, err := all.Read(t.Context(), name)
		if got := all.(*encryptedStore).UnencryptedReads(); err != nil || got != int64(i) {
			t.Errorf("%d unencrypted reads, want %d: %v", got, i, err)
		}
	}
	for _, name := range []string{"run-1/log-0", "run-9/claim"} {
		must(t, open().Put(t.Context(), name, []byte(content)))
		if _, err := all.Read(t.Context(), name); !errors.Is(err, archive.ErrDamaged) {
			t.Errorf("%s is unencrypted, but was written after encryption began: %v", name, err)
		}
	}
	for current, s := range map[string]archive.Store{"23": open(first, second), "3": all} {
		for _, run := range "0123" {
			got, err := s.(*encryptedStore).Current(t.Context(), fmt.Sprintf("run-%c/end", run))
			if err != nil || got != strings.ContainsRune(current, run) {
				t.Errorf("keys of runs %s: run %c is current: %v, %v", current, run, got, err)
			}
		}
	}
	for readable, s := range map[string]archive.Store{
		"0123": open(first), "023": open(second), "03": open(postQuantum),
	} {
		for _, run := range "0123" {
			want := archive.ErrKey
			if strings.ContainsRune(readable, run) {
				want = nil
			}
			data, err := s.Read(t.Context(), fmt.Sprintf("run-%c/end", run))
			if !errors.Is(err, want) || err == nil && string(data) != content {
				t.Errorf("keys for runs %s, run %c: got %q, %v", readable, run, data, err)
			}
		}
	}
}

func TestKeyFileCanForbidUnencryptedObjects(t *testing.T) {
	key, err := age.GenerateX25519Identity()
	must(t, err)
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "key")
	replaceFile(t, file, key.String()+"\n# kvorum: encrypted-only\n")
	plain, err1 := Open(dir, "", true)
	strict, err2 := Open(dir, file, true)
	must(t, errors.Join(err1, err2))
	const name, content = "run-00000001/end", plainPrefix + "1 content"

	must(t, plain.Put(t.Context(), name, []byte(content)))
	if _, err := archive.Load(t.Context(), strict); !errors.Is(err, errUnencrypted) ||
		strings.Count(err.Error(), name) != 1 {
		t.Errorf("got %v, want a rejection that names the object once", err)
	}
	must(t, strict.Put(t.Context(), name, []byte(content)))
	if got, err := strict.Read(t.Context(), name); err != nil || string(got) != content {
		t.Errorf("an encrypted object: got %q and %v", got, err)
	}
}

// TestKeyFileInUTF16 uses the file that "age-keygen > FILE" writes in Windows PowerShell.
func TestKeyFileInUTF16(t *testing.T) {
	key, err := age.GenerateX25519Identity()
	must(t, err)
	text := "\xff\xfe"
	for _, c := range "# created: today\r\n" + key.String() + "\r\n" {
		text += string(c) + "\x00"
	}
	file := filepath.Join(t.TempDir(), "key")
	replaceFile(t, file, text)
	_, err = Open(t.TempDir(), file, true)
	must(t, err)
}
