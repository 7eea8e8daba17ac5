package osfile

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func wantContent(t *testing.T, path, want string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("%s has %.20q, %v; want %q", path, got, err, want)
	}
}

// TestFailedOutputKeepsPreviousFile runs in a child process, because it limits the size of files.
func TestFailedOutputKeepsPreviousFile(t *testing.T) {
	const variable = "DURABLE_TEST_LIMITED"
	if os.Getenv(variable) == "" {
		child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), variable+"=1")
		if out, err := child.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	const limit = 1 << 20
	path, large := filepath.Join(t.TempDir(), "out"), []byte(strings.Repeat("x", 2*limit))
	if err := syscall.Setrlimit(syscall.RLIMIT_FSIZE,
		&syscall.Rlimit{Cur: limit, Max: limit}); err != nil {
		t.Fatal(err)
	}
	if err := WriteOutput(path, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	if WriteOutput(path, large, 0o600) == nil || overwrite(path, large) == nil {
		t.Error("a write above the limit succeeded")
	}
	wantContent(t, path, "old")
	if files, _ := os.ReadDir(filepath.Dir(path)); len(files) != 1 {
		t.Errorf("files left behind: %v", files)
	}
}

func TestOutputKeepsLinksModeAndDescriptors(t *testing.T) {
	dir := t.TempDir()
	link, target := filepath.Join(dir, "link"), filepath.Join(dir, "target")
	write := func(path, text string) {
		t.Helper()
		if err := WriteOutput(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		wantContent(t, target, text)
	}
	if err := os.Symlink("target", link); err != nil {
		t.Fatal(err)
	}
	write(link, "created")
	if err := os.Chmod(target, 0o664); err != nil {
		t.Fatal(err)
	}
	write(link, "replaced")
	f, err := os.Open(target)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	write(fmt.Sprint("/proc/self/fd/", f.Fd()), "redirected")
	if info, _ := f.Stat(); info.Mode() != 0o664 || info.Size() != int64(len("redirected")) {
		t.Errorf("the open file has mode %v and %d bytes", info.Mode(), info.Size())
	}
}

func TestFailedOutputKeepsFileBehindDescriptor(t *testing.T) {
	path := filepath.Join(t.TempDir(), "out")
	if err := os.WriteFile(path, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	err = StreamOutput(fmt.Sprint("/dev/fd/", f.Fd()), 0o600, func(w io.Writer) error {
		_, _ = io.WriteString(w, "partial")
		return io.ErrUnexpectedEOF
	})
	if err != io.ErrUnexpectedEOF {
		t.Errorf("got %v, want the error of the output", err)
	}
	wantContent(t, path, "old")
}
