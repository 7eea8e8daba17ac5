package migratecmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/kvorum/kvorum/internal/util/bounded"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/envfile"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// maxSourceBytes limits a manifest, an environment file, a configuration file, and the command line
// or environment of a process.
const maxSourceBytes = 1 << 20

// Source is the way in which one etcd member is started.
type Source struct {
	// Origin describes where the settings were read.
	Origin string
	// Arguments follow the program's name. Environment holds NAME=value pairs.
	Arguments, Environment []string
	// Notes describe the lines of an environment file that may not have their intended effect.
	Notes []string
	// MemoryBytes is the memory that the member may use, or 0 if that is unknown.
	MemoryBytes int64
	// hostPath translates a path of the member to a path of this process. It may be nil.
	hostPath func(string) string
}

func (s *Source) path(name string) string {
	if s.hostPath == nil {
		return name
	}
	return s.hostPath(name)
}

func readSource(name string) ([]byte, error) { return bounded.ReadFile(name, maxSourceBytes) }

// ReadEnvironmentFiles merges systemd EnvironmentFiles, of which a later one wins. Each note starts
// with its file's name.
func ReadEnvironmentFiles(names []string) (all envfile.Environment, err error) {
	for _, name := range names {
		data, err := readSource(name)
		if err != nil {
			return all, err
		}
		file, err := envfile.ParseSystemd(string(data))
		if err != nil {
			return all, fmt.Errorf("%s: %w", name, err)
		}
		for _, pair := range file.Pairs {
			all.Set(pair)
		}
		for _, note := range file.Notes {
			all.Notes = append(all.Notes, name+": "+note)
		}
	}
	return all, nil
}

// FindProcess returns the ID of the only process named etcd. root is the root of the file system.
func FindProcess(root string) (int, error) {
	names, _ := filepath.Glob(filepath.Join(root, "proc", "[0-9]*", "comm")) // a valid pattern
	var found []int
	for _, name := range names {
		if comm, _ := os.ReadFile(name); string(comm) == "etcd\n" { // the process may have exited
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(name)))
			found = append(found, pid)
		}
	}
	switch len(found) {
	case 0:
		return 0, errors.New("no process named etcd is visible: run this command on each " +
			"member's machine, or specify --manifest, --config-file, --env-file or etcd's flags " +
			"after --")
	case 1:
		return found[0], nil
	}
	return 0, fmt.Errorf("processes %v are all named etcd: select one with --pid", found)
}

// FromProcess reads the settings of a running process, which may be in a container. It requires
// Linux. root is the root of the file system.
func FromProcess(root string, pid int) (*Source, error) {
	dir := filepath.Join(root, "proc", strconv.Itoa(pid))
	line, err := readSource(filepath.Join(dir, "cmdline"))
	var environment []byte
	if err == nil {
		environment, err = readSource(filepath.Join(dir, "environ"))
	}
	if err != nil {
		return nil, fmt.Errorf("failed to read process %d: %w: check the process ID, and run this "+
			"command as root or as etcd's user", pid, err)
	}
	split := func(b []byte) []string {
		return strings.Split(strings.TrimSuffix(string(b), "\x00"), "\x00")
	}
	s := &Source{
		Origin:    fmt.Sprintf("process %d", pid),
		Arguments: afterProgram(split(line)), Environment: split(environment),
		hostPath: func(name string) string {
			if path.IsAbs(name) {
				return filepath.Join(dir, "root", name)
			}
			// Join would resolve ".." before the kernel follows the link.
			cwd, _ := os.Readlink(filepath.Join(dir, "cwd"))
			return filepath.Join(dir, "root", cwd, name)
		},
	}
	files := os.DirFS(root)
	if limit, err := budget.CgroupLimit(groupOf{files, pid}); err == nil {
		s.MemoryBytes = lowestLimit(limit, budget.MachineMemory(files))
	}
	return s, nil
}

// afterProgram returns the arguments that follow "etcd" or "kvorum etcd".
func afterProgram(line []string) []string {
	if len(line) > 1 && line[1] == "etcd" {
		return line[2:]
	}
	return line[min(1, len(line)):]
}

// lowestLimit returns the lower of two limits, where 0 means none.
func lowestLimit(a, b int64) int64 {
	if a == 0 || b == 0 {
		return a + b
	}
	return min(a, b)
}

// groupOf is a file system in which this process appears to be in another one's control group.
type groupOf struct {
	fs.FS
	pid int
}

func (g groupOf) Open(name string) (fs.File, error) {
	if name == "proc/self/cgroup" {
		name = fmt.Sprintf("proc/%d/cgroup", g.pid)
	}
	return g.FS.Open(name)
}

// pod is the part of a Kubernetes Pod that determines how etcd starts.
type pod struct {
	Kind string
	Spec struct {
		Containers []container
		Volumes    []struct {
			Name     string
			HostPath struct{ Path string } `yaml:"hostPath"`
		}
	}
}

type container struct {
	Name          string
	Command, Args []string
	Env           []struct {
		Name, Value string
		ValueFrom   any `yaml:"valueFrom"`
	}
	EnvFrom      []any `yaml:"envFrom"`
	Resources    struct{ Limits map[string]string }
	VolumeMounts []struct {
		Name      string
		MountPath string `yaml:"mountPath"`
		SubPath   string `yaml:"subPath"`
	} `yaml:"volumeMounts"`
}

// FromManifest reads a static pod manifest of this machine. root is the root of the file system.
func FromManifest(root, name string) (*Source, error) {
	data, err := readSource(name)
	if err != nil {
		return nil, err
	}
	s, err := parseManifest(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	s.Origin = name
	s.MemoryBytes = lowestLimit(s.MemoryBytes, budget.MachineMemory(os.DirFS(root)))
	return s, nil
}

// variableReference matches the $(NAME) references that the kubelet expands, and their escape.
var variableReference = textutil.Regexp(`\$\$|\$\([^)]*\)`)

func parseManifest(data []byte) (*Source, error) {
	var p pod
	if err := yaml.Unmarshal(data, &p); err != nil {
		return nil, err
	}
	all := p.Spec.Containers
	i := slices.IndexFunc(all, func(c container) bool { return c.Name == "etcd" || len(all) == 1 })
	if p.Kind != "Pod" || i < 0 {
		return nil, errors.New("expected a Pod with a container named etcd")
	}
	c := all[i]
	const usePID = "use --pid to check the running process"
	if len(c.EnvFrom) > 0 || len(c.Command) > 0 && path.Base(c.Command[0]) != "etcd" {
		return nil, errors.New("the container has envFrom or does not run etcd directly: " + usePID)
	}
	s := &Source{hostPath: func(name string) string { return p.hostPath(c, name) }}
	values, sizeBytes := map[string]string{"$$": "$"}, 0
	unresolved := make(map[string]bool)
	var err error
	expand := func(text string) string {
		return variableReference().ReplaceAllStringFunc(text, func(ref string) string {
			value, known := values[ref]
			if sizeBytes += len(value); sizeBytes > maxSourceBytes {
				err = fmt.Errorf("variables expand to more than %d bytes", maxSourceBytes)
			} else if unresolved[ref] {
				err = fmt.Errorf("the value of %s is not in the manifest: %s", ref, usePID)
			} else if known {
				return value
			}
			return ref
		})
	}
	for _, e := range c.Env {
		ref := "$(" + e.Name + ")"
		if unresolved[ref] = e.ValueFrom != nil; !unresolved[ref] {
			values[ref] = expand(e.Value)
		}
		if strings.HasPrefix(e.Name, "ETCD_") || strings.HasPrefix(e.Name, "KVORUM_") {
			s.Environment = append(s.Environment, e.Name+"="+expand(ref))
		}
	}
	for _, arg := range slices.Concat(c.Command[min(1, len(c.Command)):], c.Args) {
		s.Arguments = append(s.Arguments, expand(arg))
	}
	if len(c.Command) == 0 && len(s.Arguments) > 0 && path.Base(s.Arguments[0]) == "etcd" {
		s.Arguments = s.Arguments[1:] // etcd's image has no entry point
	}
	if limit := c.Resources.Limits["memory"]; limit != "" && err == nil {
		s.MemoryBytes, err = budget.ParseSize(limit)
	}
	return s, err
}

// hostPath translates a path in a container through the innermost hostPath volume that contains it.
func (p *pod) hostPath(c container, name string) string {
	found, longest := name, -1
	for _, m := range c.VolumeMounts {
		rest, inside := strings.CutPrefix(path.Clean(name)+"/", path.Clean(m.MountPath)+"/")
		for _, v := range p.Spec.Volumes {
			if inside && v.Name == m.Name && v.HostPath.Path != "" && len(m.MountPath) > longest {
				found, longest = filepath.Join(v.HostPath.Path, m.SubPath, rest), len(m.MountPath)
			}
		}
	}
	return found
}
