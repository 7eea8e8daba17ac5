package undelete

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/types"
)

// SavedFile is the place where captures outlast an interruption, and the compaction that may
// follow.
type SavedFile string

// savedFormat is the version of the file's content.
const savedFormat = 1

type savedContent struct {
	Format   int        `json:"format"`
	Cluster  types.UID  `json:"cluster"`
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
func (f SavedFile) Save(cluster types.UID, captures []*Capture) error {
	if err := os.MkdirAll(filepath.Dir(string(f)), 0o700); err != nil {
		return err
	}
	file, err := os.OpenFile(f.temporary(), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	content := savedContent{Format: savedFormat, Cluster: cluster, Captures: captures}
	err = json.NewEncoder(file).Encode(content)
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return errors.Join(err, os.Remove(f.temporary()))
	}
	return os.Rename(f.temporary(), string(f))
}

// Load returns the saved captures, or none if there is no file.
func (f SavedFile) Load(cluster types.UID) ([]*Capture, error) {
	data, err := os.ReadFile(string(f))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var content savedContent
	err = json.Unmarshal(data, &content)
	if err != nil || content.Format != savedFormat || slices.Contains(content.Captures, nil) {
		return nil, fmt.Errorf("the saved plan %s is corrupt, or from a later release: move it "+
			"away to start again", f)
	}
	if content.Cluster != cluster {
		return nil, fmt.Errorf("the saved plan %s belongs to another cluster: check --context", f)
	}
	return content.Captures, nil
}

// IsRecent reports whether the file was written within a day. An older one is more likely to be
// left over from another accident.
func (f SavedFile) IsRecent() bool {
	info, err := os.Stat(string(f))
	return err == nil && time.Since(info.ModTime()).Abs() < 24*time.Hour
}

// SetAside renames the file, so that Save does not replace it.
func (f SavedFile) SetAside() (SavedFile, error) {
	name := strings.TrimSuffix(string(f), ".json") + "-" + rand.Text()[:8] + ".json"
	return SavedFile(name), os.Rename(string(f), name)
}

// IsSuperseded reports whether the history has a later deletion than a saved capture. The saved one
// may still be the only copy of some objects.
func IsSuperseded(saved, current []*Capture) bool {
	return slices.ContainsFunc(saved, func(old *Capture) bool {
		return slices.ContainsFunc(current, func(c *Capture) bool {
			return c.Root == old.Root && c.Revision != old.Revision
		})
	})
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
