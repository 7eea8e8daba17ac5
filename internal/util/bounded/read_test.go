package bounded

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte("12345"), 0o600); err != nil {
		t.Fatal(err)
	}
	if data, err := ReadFile(path, 5); string(data) != "12345" || err != nil {
		t.Errorf("at the limit: %q, %v", data, err)
	}
	_, err := ReadFile(path, 4)
	if !errors.Is(err, ErrTooLarge) || !strings.Contains(err.Error(), path) {
		t.Errorf("above the limit: %v", err)
	}
	if _, err := ReadAll(rand.Reader, 4); !errors.Is(err, ErrTooLarge) {
		t.Errorf("endless input: %v", err)
	}

	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	_, _ = f.Read(make([]byte, 2))
	_, _ = ReadAll(f, 2) // must not consume anything
	if data, err := ReadAll(f, 3); string(data) != "345" || err != nil {
		t.Errorf("the rest of a file: %q, %v", data, err)
	}
}
