package faults

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestFaultsReachWriters has other processes write to a healthy disk, a full one, and one that
// cannot sync.
func TestFaultsReachWriters(t *testing.T) {
	below, dir := t.TempDir(), t.TempDir()
	d, err := MountDisk(below, dir)
	if err != nil {
		t.Skipf("SKIPPED: %v", err)
	}
	defer func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	}()
	for _, c := range []struct {
		command string
		faults  DiskFaults
		want    string
	}{
		{command: "echo one > f && mkdir sub && sync f sub && cat f", want: "one"},
		{command: "dd if=f of=g bs=4096 oflag=direct conv=fsync status=none && cat g", want: "one"},
		{command: "echo two | tee f", faults: DiskFaults{Full: true}, want: "No space left"},
		{command: "cat g", faults: DiskFaults{Full: true}, want: "one"},
		{command: "echo three > f; sync f", faults: DiskFaults{Unsynced: true}, want: "error"},
		{command: "sync sub", faults: DiskFaults{Unsynced: true}, want: "error"},
		{command: "mv f sub/f && cat sub/f", want: "three"},
	} {
		d.Set(c.faults)
		// The shell changes directory itself, because between fork and exec it is still this
		// process.
		shell := exec.Command("sh", "-c", "cd "+dir+" && "+c.command)
		if out, _ := shell.CombinedOutput(); !strings.Contains(string(out), c.want) {
			t.Errorf("%s with %+v printed %q, want %q", c.command, c.faults, out, c.want)
		}
	}
	if text, err := os.ReadFile(filepath.Join(below, "sub", "f")); string(text) != "three\n" {
		t.Errorf("the backing file contains %q, %v", text, err)
	}
}

// TestNothingIsLeftOfAVolume checks the cleanup if a volume cannot be created, here because mkfs is
// missing.
func TestNothingIsLeftOfAVolume(t *testing.T) {
	t.Setenv("PATH", "")
	dir := t.TempDir()
	if _, err := NewVolume(filepath.Join(dir, "volume"), ""); err == nil {
		t.Error("a file system was created without mkfs")
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left: %v, %v", left, err)
	}
}

// TestWaitingEndsWithTheFault checks how long each fault blocks an operation.
func TestWaitingEndsWithTheFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &Disk{changed: make(chan struct{})}
		d.Set(DiskFaults{Slow: time.Second})
		began := time.Now()
		if d.wait(); time.Since(began) != time.Second {
			t.Errorf("a slow disk took %v", time.Since(began))
		}
		d.Set(DiskFaults{Stalled: true})
		passed := make(chan DiskFaults, 1)
		go func() { passed <- d.wait() }()
		time.Sleep(time.Hour)
		if len(passed) > 0 {
			t.Error("a stalled disk completed an operation")
		}
		d.Set(DiskFaults{Full: true})
		if f := <-passed; !f.Full {
			t.Errorf("the operation continued with %+v", f)
		}
	})
}

// TestToolsIgnoreCtrlC checks that tools run in their own process group. The terminal signals the
// whole group, and an interrupted umount leaves a mount behind.
func TestToolsIgnoreCtrlC(t *testing.T) {
	if err := run("sh", "-c", `test "$(cut -d ' ' -f 5 /proc/$$/stat)" = $$`); err != nil {
		t.Errorf("a tool is in the group of this process: %v", err)
	}
}

// TestCutLosesUnsyncedDirectWrites overwrites allocated blocks with O_DIRECT, as the Raft log does.
func TestCutLosesUnsyncedDirectWrites(t *testing.T) {
	v, err := NewVolume(filepath.Join(t.TempDir(), "disk"), "")
	if err != nil {
		t.Skipf("SKIPPED: %v", err)
	}
	defer func() {
		if err := v.Close(); err != nil {
			t.Error(err)
		}
	}()
	path := filepath.Join(v.dir, "f")
	write := func(word, conv string) error {
		return run("sh", "-c", `yes $0 | dd of="$1" bs=4096 count=1 iflag=fullblock oflag=direct $2`,
			word, path, conv)
	}
	// A journal commit may flush the cache in the meantime, but not every time.
	for range 10 {
		if err := errors.Join(write("synced", "conv=notrunc,fsync"), write("lost", "conv=notrunc"),
			v.Cut(), v.Restore()); err != nil {
			t.Fatal(err)
		}
		switch text, err := os.ReadFile(path); {
		case strings.HasPrefix(string(text), "synced"):
			return
		case !strings.HasPrefix(string(text), "lost"):
			t.Fatalf("the synced write is gone: %.20q, %v", text, err)
		}
	}
	t.Error("an unsynced write survived every power cut")
}

// TestRestoreWaitsForOtherMounts covers a process with its own mount namespace, which keeps the
// volume mounted in its shut-down state.
func TestRestoreWaitsForOtherMounts(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "disk")
	v, err := NewVolume(dir, "")
	if err != nil {
		t.Skipf("SKIPPED: %v", err)
	}
	defer func() {
		if err := v.Close(); err != nil {
			t.Error(err)
		}
	}()
	other := exec.Command("unshare", "--mount", "sh", "-c", "echo; read line")
	in, err := other.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := other.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := other.Start(); err != nil {
		t.Skipf("SKIPPED: %v", err)
	}
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Skipf("SKIPPED: cannot create a mount namespace: %v", err)
	}
	v.wait = 0
	if err := errors.Join(v.Cut(), v.Restore()); err == nil ||
		!strings.Contains(err.Error(), "another program") {
		t.Errorf("while the other process has the volume mounted: %v", err)
	}
	if err := in.Close(); err != nil {
		t.Fatal(err)
	}
	_ = other.Wait() // the shell's read fails at EOF
	v.wait = releaseTimeout
	if err := v.Restore(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "f"), []byte("one"), 0o600); err != nil {
		t.Errorf("after the power is back: %v", err)
	}
}

// TestToolOutputIsTrimmed checks that a tool's output is included in the error without its trailing
// newline.
func TestToolOutputIsTrimmed(t *testing.T) {
	err := run("sh", "-c", "echo no; exit 1")
	if err == nil || err.Error() != "sh: exit status 1: no" {
		t.Errorf("got %q", err)
	}
}

// TestCloseWaitsForOpenFiles checks that Close retries while a file is briefly open.
func TestCloseWaitsForOpenFiles(t *testing.T) {
	v, err := NewVolume(filepath.Join(t.TempDir(), "disk"), "")
	if err != nil {
		t.Skipf("SKIPPED: %v", err)
	}
	f, err := os.Open(v.dir)
	if err != nil {
		t.Fatal(errors.Join(err, v.Close()))
	}
	synctest.Test(t, func(t *testing.T) { // fake time advances only between attempts
		time.AfterFunc(releasePause/2, func() { _ = f.Close() })
		if err := v.Close(); err != nil {
			t.Error(errors.Join(err, f.Close(), v.Close()))
		}
	})
}
