package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/harness/programs"
)

// members is the size of each measured cluster.
const members = 3

// subject is a system under comparison: its name in the tables and how to start it.
type subject struct {
	name   string
	system harness.Config
}

// Names of the two systems in the results. With --self, a second etcd runs as kvorumName.
const kvorumName, etcdName = "kvorum", "etcd"

// tools holds the executables that a benchmark uses.
type tools struct {
	subject, peer subject
	// builder builds the further programs of a part.
	builder programs.Builder
}

// prepare builds both systems. With self, the subject is etcd too.
func prepare(ctx context.Context, self bool, progress *progress) (*tools, error) {
	repo, err := programs.FindRepo()
	if err != nil {
		return nil, err
	}
	b := programs.Builder{Repo: repo, Out: filepath.Join(repo, "lab", "bench", ".build")}
	t := &tools{builder: b}
	progress.step("building etcd")
	etcd, err := b.Etcd(ctx)
	if err != nil {
		return nil, err
	}
	t.peer = subject{etcdName, harness.Config{Program: []string{etcd}}}
	t.subject = subject{kvorumName, harness.Config{Program: []string{etcd}}}
	if !self {
		progress.step("building kvorum")
		b.Tags = "grpcnotrace" // as in the Makefile; a smaller program starts faster
		kvorum, err := b.Kvorum(ctx)
		if err != nil {
			return nil, err
		}
		t.subject = subject{kvorumName, harness.Config{Program: []string{kvorum, "serve"}}}
	}
	for _, s := range t.subjects() {
		if err := evict(s.system.Program[0]); err != nil {
			return nil, fmt.Errorf("failed to evict %s from the page cache: %w", s.name, err)
		}
	}
	return t, nil
}

// subjects returns the two systems being compared.
func (t *tools) subjects() []subject { return []subject{t.subject, t.peer} }

// evict removes an executable from the page cache. The kernel maps a file that was just written in
// larger pieces than one that it reads from disk, so RSS would otherwise depend on the file's age.
func evict(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	// Only clean pages are evicted. A read-only file system may reject the sync with EINVAL.
	if err := f.Sync(); err != nil && !errors.Is(err, unix.EINVAL) {
		return err
	}
	return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
}
