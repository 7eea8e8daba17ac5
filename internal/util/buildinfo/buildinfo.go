package buildinfo

import (
	"fmt"
	"runtime"
	"runtime/debug"
)

// Version is the Kvorum version. It is independent of the etcd API version that a member reports in
// its status.
const Version = "0.9.0"

// Build holds the version and build information of the binary.
type Build struct {
	Version string `json:"version"`
	Commit  string `json:"commit,omitempty"`
	Go      string `json:"go"`
	OS      string `json:"os"`
	Arch    string `json:"arch"`
}

// Read returns the build information of the running binary.
func Read() Build {
	v := Build{
		Version: Version, Go: runtime.Version(), OS: runtime.GOOS, Arch: runtime.GOARCH,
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
