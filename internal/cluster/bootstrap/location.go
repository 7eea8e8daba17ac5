package bootstrap

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/kvorum/kvorum/internal/kv/command"
)

// Locate returns the location of a member's files. logDir is --wal-dir, or empty. Mount points are
// known only on Linux.
func Locate(dataDir, logDir string) command.Location {
	mounts, _ := os.ReadFile("/proc/self/mountinfo") // absent on other systems
	l := command.Location{DataDir: dataDir, LogDir: logDir}
	if abs, err := filepath.Abs(dataDir); err == nil {
		l.DataDir = abs
	}
	l.DataMount, l.DataSource = mountPoint(string(mounts), resolveLinks(l.DataDir))
	if logDir != "" {
		l.LogMount, l.LogSource = mountPoint(string(mounts), resolveLinks(logDir))
	}
	return l
}

// resolveLinks follows the symbolic links in the part of path that exists.
func resolveLinks(path string) string {
	resolved, err := filepath.EvalSymlinks(path)
	if err == nil || filepath.Dir(path) == path {
		return resolved
	}
	return filepath.Join(resolveLinks(filepath.Dir(path)), filepath.Base(path))
}

// unescapeMount reverses the escaping of paths in proc_pid_mountinfo(5).
var unescapeMount = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// mountPoint returns the innermost mount point in mountinfo that contains path, and the path
// within the mounted file system. Of several mounts at one point, the last one is visible.
func mountPoint(mountinfo, path string) (innermost, source string) {
	for line := range strings.Lines(mountinfo) {
		fields := strings.Split(line, " ")
		if len(fields) < 5 {
			continue
		}
		if at := unescapeMount.Replace(fields[4]); IsWithin(at, path) && len(at) >= len(innermost) {
			innermost = at
			source = filepath.Join(unescapeMount.Replace(fields[3]), strings.TrimPrefix(path, at))
		}
	}
	return innermost, source
}

// IsWithin reports whether path is dir or is below it.
func IsWithin(dir, path string) bool {
	return strings.HasPrefix(path+"/", strings.TrimSuffix(dir, "/")+"/")
}
