package faults

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
)

func TestOwnCgroup(t *testing.T) {
	const mounts = "cgroup /sys/fs/cgroup/cpu cgroup rw 0 0\nnone /sys/fs/cgroup/all cgroup2 rw " +
		"0 0\n"
	for groups, want := range map[string]string{
		"0::/user.slice/a\n":    "/sys/fs/cgroup/all/user.slice/a",
		"10::/x\n0::/\n1:cpu:/": "/sys/fs/cgroup/all",
		"1:cpu:/\n":             "",
	} {
		if got := filepath.ToSlash(ownCgroup(mounts, groups)); got != want {
			t.Errorf("%q: got %q, want %q", groups, got, want)
		}
	}
	if got := ownCgroup("", "0::/\n"); got != "" {
		t.Errorf("without a mount: %q", got)
	}
}

// TestFreeze checks that a frozen member stalls until it is thawed or the lab is closed.
func TestFreeze(t *testing.T) {
	l := startTwo(t, false)
	end := sync.OnceValue(l.Close)
	defer end()
	if err := l.Can("freeze"); err != nil {
		t.Skipf("SKIPPED: the freezer: %v", err)
	}
	read := func(file string) string {
		text, err := os.ReadFile(filepath.Join(l.freezer.dir, file))
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(string(text))
	}
	act := func(action string) {
		if _, err := l.Act(action, []string{"m2"}); err != nil {
			t.Fatal(err)
		}
	}
	act("freeze")
	if in := read("cgroup.procs"); in != strconv.Itoa(l.cluster.Members[1].PID()) ||
		read("cgroup.freeze") != "1" {
		t.Fatalf("the freezer contains %q, with events %q", in, read("cgroup.events"))
	}
	waiting, err := net.Dial("tcp", l.Endpoints()[1])
	if err != nil {
		t.Fatal(err)
	}
	defer waiting.Close()
	awaitName(t, l, 0)
	act("thaw")
	if got, err := io.ReadAll(waiting); string(got) != "m2" {
		t.Errorf("the waiting client received %q, %v", got, err)
	}
	act("freeze")
	err = end()
	if _, gone := os.Stat(l.freezer.dir); err != nil || gone == nil {
		t.Errorf("at the end: %v, and the freezer: %v", err, gone)
	}
}

// TestTheFreezerOfAKilledLabIsRemoved checks that RemoveStale removes the cgroup.
func TestTheFreezerOfAKilledLabIsRemoved(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	dir, lock, err := makeDir()
	if err != nil {
		t.Fatal(err)
	}
	f, err := newFreezer(dir)
	if err := errors.Join(err, lock.Close()); err != nil {
		t.Skipf("SKIPPED: the freezer: %v", err)
	}
	if _, err := RemoveStale(); err != nil || f.close() == nil {
		t.Errorf("the cgroup still existed: %v", err)
	}
}
