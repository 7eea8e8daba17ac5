package budget

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// unlimitedBytes is the value from which a cgroup v1 limit means no limit. The kernel reports the
// largest multiple of the page size.
const unlimitedBytes = 1 << 62

// CgroupLimit returns the memory limit of this process's control group, or 0 if it has none. root
// is the root of the file system. The limit is the lowest of the group and its visible ancestors.
// In cgroup v2, memory.high counts too, because the kernel stalls a process that exceeds it.
func CgroupLimit(root fs.FS) (int64, error) { return new(Cgroup).Limit(root) }

// Cgroup reads the memory limit repeatedly. It searches the mount table, which has thousands of
// lines on a Kubernetes node, only if the process has changed its group. The zero value is ready
// to use. A Cgroup is not safe for concurrent use.
type Cgroup struct {
	groups string // /proc/self/cgroup when dir and files were determined
	dir    string // the group's directory; empty if there is none
	files  []string
	err    error // why the mount table has no such directory
}

// Limit is like CgroupLimit.
func (c *Cgroup) Limit(root fs.FS) (int64, error) {
	groups, err := fs.ReadFile(root, "proc/self/cgroup")
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil // not Linux, or a kernel without control groups
	}
	if err != nil {
		return 0, err
	}
	if string(groups) != c.groups {
		mounts, err := fs.ReadFile(root, "proc/self/mountinfo")
		if err != nil {
			return 0, err
		}
		*c = locate(string(groups), string(mounts))
	}
	if c.dir == "" {
		return 0, c.err
	}
	// Without the directory, the missing files would look like the absence of a limit.
	if _, err := fs.Stat(root, c.dir); err != nil {
		return 0, err
	}
	lowest := int64(unlimitedBytes)
	for _, name := range c.files {
		limit, err := readLimit(root, name)
		if err != nil {
			return 0, err
		}
		lowest = min(lowest, limit)
	}
	return lowest % unlimitedBytes, nil
}

// locate finds the files that can hold a limit, given /proc/self/cgroup and /proc/self/mountinfo.
func locate(groups, mounts string) Cgroup {
	c := Cgroup{groups: groups}
	group, v1 := memoryGroup(groups)
	if group == "" {
		return c
	}
	top, dir, found := findGroup(mounts, group, v1)
	if !found {
		c.err = fmt.Errorf("control group %q is not mounted", group)
		return c
	}
	c.dir = dir
	names := []string{"memory.max", "memory.high"}
	if v1 {
		// memory.stat includes the limits of ancestors that a container cannot see. That of an
		// ancestor adds nothing, and the kernel would visit all of its descendants to produce it.
		c.files = append(c.files, path.Join(dir, "memory.stat"))
		names = []string{"memory.limit_in_bytes"}
	}
	for ; ; dir = path.Dir(dir) {
		for _, name := range names {
			c.files = append(c.files, path.Join(dir, name))
		}
		if dir == top {
			return c
		}
	}
}

// memoryGroup returns the path of the group that controls memory, given /proc/self/cgroup. If both
// cgroup versions are in use, the memory controller belongs to v1 if it is listed there.
func memoryGroup(groups string) (group string, v1 bool) {
	for line := range strings.Lines(groups) {
		fields := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3)
		switch {
		case len(fields) < 3:
		case slices.Contains(strings.Split(fields[1], ","), "memory"):
			return fields[2], true
		case fields[0] == "0":
			group = fields[2]
		}
	}
	return group, false
}

// mountEscapes decodes the paths in /proc/self/mountinfo.
var mountEscapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// findGroup returns the mount point that contains a group, and the group's directory, both relative
// to the root. A line of mountinfo has this form (see proc_pid_mountinfo(5)):
//
//	40 36 0:36 /mounted/group /mount/point rw,relatime - cgroup cgroup rw,memory
func findGroup(mounts, group string, v1 bool) (top, dir string, found bool) {
	for line := range strings.Lines(mounts) {
		before, after, _ := strings.Cut(line, " - ")
		mount, system := strings.Fields(before), strings.Fields(after)
		if len(mount) < 5 || len(system) < 2 {
			continue
		}
		options := strings.Split(system[len(system)-1], ",")
		if v1 && (system[0] != "cgroup" || !slices.Contains(options, "memory")) ||
			!v1 && system[0] != "cgroup2" {
			continue
		}
		mountRoot := strings.TrimSuffix(mountEscapes.Replace(mount[3]), "/")
		rest, contains := strings.CutPrefix(group+"/", mountRoot+"/")
		if contains && !strings.Contains("/"+rest, "/../") {
			point := path.Join(".", path.Clean("/"+mountEscapes.Replace(mount[4])))
			top, dir, found = point, path.Join(point, rest), true // a later mount hides this one
		}
	}
	return top, dir, found
}

// readLimit returns the limit in a file. A file is missing where the controller is not enabled.
func readLimit(root fs.FS, name string) (int64, error) {
	content, err := fs.ReadFile(root, name)
	if errors.Is(err, fs.ErrNotExist) {
		return unlimitedBytes, nil
	}
	if err != nil {
		return 0, err
	}
	text := strings.TrimSpace(string(content))
	if path.Base(name) == "memory.stat" {
		_, rest, found := strings.Cut(text, "hierarchical_memory_limit ")
		if !found {
			return unlimitedBytes, nil
		}
		text, _, _ = strings.Cut(rest, "\n")
	}
	if text == "max" {
		return unlimitedBytes, nil
	}
	limit, err := strconv.ParseUint(text, 10, 64)
	if err != nil || limit == 0 {
		return 0, fmt.Errorf("/%s contains %.40q, expected a number of bytes or \"max\"", name, text)
	}
	return int64(min(limit, unlimitedBytes)), nil
}
