package main

import (
	"cmp"
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kvorum/kvorum/internal/hammer/runner"
	"github.com/kvorum/kvorum/lab/harness/programs"
)

// facts describes the environment of a benchmark run.
type facts struct {
	Date       string `json:"date"`
	CPU        string `json:"cpu"`
	Cores      int    `json:"cores"`
	MemoryMiB  int64  `json:"memory_mib"`
	Kernel     string `json:"kernel"`
	FileSystem string `json:"file_system"`
	// Sync is the median latency of syncing a 4 KiB append.
	Sync    time.Duration `json:"sync_4k_median_ns"`
	Go      string        `json:"go"`
	Commit  string        `json:"kvorum_commit"`
	Version string        `json:"kvorum_version,omitempty"`
	Etcd    string        `json:"etcd"`
	// APIServer is the version of kube-apiserver, if a headline part has used it.
	APIServer string `json:"kube_apiserver,omitempty"`
	Fsync     string `json:"fsync"`
	// ThrottledRuns counts the runs that were kept although the disk was throttled.
	ThrottledRuns int `json:"throttled_runs,omitempty"`
}

// gather collects the facts. Unavailable values are "unknown".
func gather(ctx context.Context, t *tools, dir string, now time.Time) (facts, error) {
	f := facts{
		Date: now.UTC().Format("2006-01-02"), CPU: cpuModel(), Cores: runtime.NumCPU(),
		Fsync: "on (the default of both)",
		Go:    goVersion(ctx), Etcd: etcdVersion(ctx, t.peer.system.Program[0]),
	}
	f.MemoryMiB, f.Kernel = memoryMiB(), readFirstLine("/proc/sys/kernel/osrelease")
	f.FileSystem = fileSystem(dir)
	repo, err := programs.FindRepo()
	if err != nil {
		return f, err
	}
	f.Commit = commit(ctx, repo)
	f.Version = kvorumVersion(ctx, t.subject.system.Program[0])
	f.Sync, err = syncTime(dir)
	return f, err
}

func cpuModel() string { return cmp.Or(runner.CPUModel(), "unknown") }

func memoryMiB() int64 { return runner.MemoryBytes() >> 20 }

func readFirstLine(path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return "unknown"
	}
	line, _, _ := strings.Cut(string(text), "\n")
	return line
}

// fileSystem returns the type of the file system that holds dir.
func fileSystem(dir string) string {
	var st syscall.Statfs_t
	if err := syscall.Statfs(dir, &st); err != nil {
		return "unknown"
	}
	known := map[int64]string{
		0xef53: "ext4", 0x58465342: "xfs", 0x9123683e: "btrfs",
		0x01021994: "tmpfs (not durable)",
		0x794c7630: "overlayfs", 0x2fc12fc1: "zfs",
	}
	if name, ok := known[int64(st.Type)]; ok {
		return name
	}
	return fmt.Sprintf("type %#x", st.Type)
}

func output(ctx context.Context, dir, name string, args ...string) string {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	text, err := cmd.Output()
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(text))
}

func goVersion(ctx context.Context) string {
	return strings.TrimPrefix(output(ctx, "", "go", "version"), "go version ")
}

func etcdVersion(ctx context.Context, binary string) string {
	first, _, _ := strings.Cut(output(ctx, "", binary, "--version"), "\n")
	return strings.TrimPrefix(first, "etcd Version: ")
}

func kvorumVersion(ctx context.Context, binary string) string {
	version := "unknown"
	// With --self, the binary is etcd, and the text does not match.
	_, _ = fmt.Sscanf(output(ctx, "", binary, "--version"), "kvorum %s", &version)
	return version
}

// commit identifies the source that kvorum was built from. It ignores changes to documentation and
// results, which partial runs and a qualification update.
func commit(ctx context.Context, repo string) string {
	if binary := os.Getenv(programs.KvorumVariable); binary != "" {
		return commitOf(binary)
	}
	hash := output(ctx, repo, "git", "rev-parse", "--short=12", "HEAD")
	if hash == "" {
		return "unknown"
	}
	if output(ctx, repo, "git", "status", "--porcelain", "--untracked-files=no", "--", ".",
		":!docs", ":!*.md", ":!lab/bench/results", ":!testdata/qualification.json") != "" {
		return hash + " with changes"
	}
	return hash
}

// commitOf returns the commit that the go command recorded in an executable.
func commitOf(binary string) string {
	settings := map[string]string{}
	if info, err := buildinfo.ReadFile(binary); err == nil {
		for _, s := range info.Settings {
			settings[s.Key] = s.Value
		}
	}
	hash := fmt.Sprintf("%.12s", settings["vcs.revision"])
	switch {
	case hash == "":
		return "unknown (" + programs.KvorumVariable + " is set)"
	case settings["vcs.modified"] == "true":
		return hash + " with changes"
	}
	return hash
}

// syncSamples is the number of syncs that syncTime measures.
const syncSamples = 200

// syncTime returns the median latency of syncing a 4 KiB append.
func syncTime(dir string) (median time.Duration, err error) {
	f, err := os.Create(filepath.Join(dir, "sync-probe"))
	if err != nil {
		return 0, fmt.Errorf("failed to measure sync latency: %w", err)
	}
	defer f.Close()
	block := make([]byte, 4<<10)
	times := make([]time.Duration, 0, syncSamples)
	for range syncSamples {
		if _, err := f.Write(block); err != nil {
			return 0, fmt.Errorf("failed to measure sync latency: %w", err)
		}
		began := time.Now()
		err := syscall.Fdatasync(int(f.Fd()))
		for errors.Is(err, syscall.EINTR) {
			err = syscall.Fdatasync(int(f.Fd()))
		}
		if err != nil {
			return 0, fmt.Errorf("failed to measure sync latency: %w", err)
		}
		times = append(times, time.Since(began))
	}
	slices.Sort(times)
	return times[len(times)/2], nil
}
