package daemon

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/kvorum/kvorum/internal/node"
)

// Build holds the version and build information of the binary.
type Build struct {
	Version string `json:"version"`
	Commit  string `json:"commit,omitempty"`
	Go      string `json:"go"`
	OS      string `json:"os"`
	Arch    string `json:"arch"`
}

// ReadBuild returns the build information of the running binary.
func ReadBuild() Build {
	v := Build{
		Version: node.Version, Go: runtime.Version(), OS: runtime.GOOS, Arch: runtime.GOARCH,
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				v.Commit = s.Value
			}
		}
	}
	return v
}

// String returns a one-line, human-readable description.
func (v Build) String() string {
	commit := ""
	if v.Commit != "" {
		commit = "commit " + v.Commit + ", "
	}
	return fmt.Sprintf("kvorum %s (%s%s, %s/%s)", v.Version, commit, v.Go, v.OS, v.Arch)
}
