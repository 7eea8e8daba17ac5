package bounded

import (
	"errors"
	"fmt"
	"io"
	"os"
)

// ErrTooLarge is returned, wrapped, for input that exceeds its limit.
var ErrTooLarge = errors.New("larger than the limit")

// MaxCredentialBytes is the limit for a file with keys, tokens or HTTP headers.
const MaxCredentialBytes = 16 << 20

// ReadFile is like os.ReadFile for a file of at most maxBytes.
func ReadFile(path string, maxBytes int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := ReadAll(f, maxBytes)
	if errors.Is(err, ErrTooLarge) {
		return nil, fmt.Errorf("%s is %w: check that it is the right file", path, err)
	}
	return data, err
}

// ReadCredentials reads a file of at most MaxCredentialBytes.
func ReadCredentials(path string) ([]byte, error) { return ReadFile(path, MaxCredentialBytes) }

// ReadAll is like io.ReadAll for at most maxBytes. It rejects a larger regular file without reading
// it.
func ReadAll(r io.Reader, maxBytes int64) ([]byte, error) {
	if knownBytes(r) <= maxBytes {
		data, err := io.ReadAll(io.LimitReader(r, maxBytes+1))
		if int64(len(data)) <= maxBytes {
			return data, err
		}
	}
	return nil, fmt.Errorf("%w of %d bytes", ErrTooLarge, maxBytes)
}

// knownBytes returns the unread size of a regular file, and 0 for any other reader.
func knownBytes(r io.Reader) int64 {
	f, ok := r.(*os.File)
	if !ok {
		return 0
	}
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return 0
	}
	offset, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return 0
	}
	return info.Size() - offset
}
