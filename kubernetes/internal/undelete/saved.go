package undelete

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// SavedFile is the place where captures outlast an interruption, and the compaction that may follow.
type SavedFile string

// savedFormat is the version of the file's content.
const savedFormat = 1

type savedContent struct {
	Format   int        `json:"format"`
	Captures []*Capture `json:"captures"`
}

// SavedFileFor returns the file for a request. identity must tell it from all other requests,
// including those for other clusters.
func SavedFileFor(identity string) (SavedFile, error) {
	dir, err := os.UserCacheDir()
	name := fmt.Sprintf("undelete-%.12x.json", sha256.Sum256([]byte(identity)))
	return SavedFile(filepath.Join(dir, "kubectl-kvorum", name)), err
}

// Save replaces the file. Only its owner can read it, because it can hold Secrets.
func (f SavedFile) Save(captures []*Capture) error {
	if err := os.MkdirAll(filepath.Dir(string(f)), 0o700); err != nil {
		return err
	}
	file, err := os.OpenFile(f.temporary(), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	err = json.NewEncoder(file).Encode(savedContent{Format: savedFormat, Captures: captures})
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return errors.Join(err, os.Remove(f.temporary()))
	}
	return os.Rename(f.temporary(), string(f))
}

// Load returns the saved captures, or none if there is no file.
func (f SavedFile) Load() ([]*Capture, error) {
	data, err := os.ReadFile(string(f))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var content savedContent
	if err := json.Unmarshal(data, &content); err != nil || content.Format != savedFormat {
		return nil, fmt.Errorf("the saved plan %s is corrupt, or from a later release", f)
	}
	return content.Captures, nil
}

// Merge adds the saved captures whose deletions the history no longer has to the current ones.
func Merge(saved, current []*Capture) []*Capture {
	for _, old := range saved {
		if !slices.ContainsFunc(current, func(c *Capture) bool { return c.Root == old.Root }) {
			current = append(current, old)
		}
	}
	return current
}

// Remove deletes the file, if it exists.
func (f SavedFile) Remove() error { return os.RemoveAll(string(f)) }

func (f SavedFile) temporary() string { return string(f) + ".new" }
