package simos

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestSimulation runs the checks in a child process, because Run does not return.
func TestSimulation(t *testing.T) {
	const resultsVariable = "SIMOS_REAL_RESULTS"
	if !Available {
		t.Skip(`requires the overlay: run "make suite NAME=sim-machines"`)
	}
	if real := os.Getenv(resultsVariable); real != "" {
		Run(t, 1, func(w *World) {
			expect("file operations", useFiles("/tmp"), real)
			must(os.Mkdir("/disk", 0o700))
			must(syscall.Mount("", "/disk", "", 0, "size=1m"))
			checkDisk(w, w.Machine("/disk"))
			checkFailedCalls(w, w.Machine("/disk"))
			checkProcesses(w, w.Machine("/disk"))
		}, func() int { fmt.Println(Fingerprint()); return 0 })
	}
	var outputs [2]string
	for i := range outputs {
		cmd := exec.Command(os.Args[0], "-test.run=TestSimulation")
		cmd.Env = []string{"GOMAXPROCS=1", resultsVariable + "=" + useFiles(t.TempDir())}
		out, err := cmd.CombinedOutput()
		if outputs[i] = string(out); err != nil || outputs[i] != outputs[0] {
			t.Fatalf("%v\n%s", err, outputs)
		}
	}
}

func expect[T comparable](what string, got, want T) {
	if got != want {
		panic(fmt.Sprintf("%s: got %v, expected %v", what, got, want))
	}
}

// useFiles returns the results of every operation on every pair of some paths.
func useFiles(dir string) string {
	var results strings.Builder
	names := []string{"file", "empty", "full", "full/file", "missing", "file/below"}
	for i, op := range []func(a, b string) error{
		os.Rename,
		func(a, b string) error { return errors.Join(os.Remove(a), os.Mkdir(b, 0o700)) },
		func(a, b string) error {
			return errors.Join(os.RemoveAll(a),
				os.WriteFile(b, nil, 0o600))
		},
	} {
		for n := range len(names) * len(names) {
			at := fmt.Sprint(dir, "/", i, "-", n, "/")
			must(errors.Join(os.MkdirAll(at+"empty", 0o700), os.Mkdir(at+"full", 0o700),
				os.WriteFile(at+"file", []byte("text"), 0o600), os.Link(at+"file", at+"full/file")))
			err := op(at+names[n/len(names)], at+names[n%len(names)])
			left, _ := filepath.Glob(at + "*")
			text, _ := os.ReadFile(at + "full/file")
			results.WriteString(strings.ReplaceAll(fmt.Sprintln(i, err, left, text), at, ""))
		}
	}
	return results.String()
}

func checkDisk(w *World, m *Machine) {
	w.Install("write", func(*Process) int {
		f, err := os.OpenFile("/disk/file", os.O_WRONLY, 0)
		must(err)
		_, err = f.WriteString("synced")
		must(errors.Join(err, f.Sync()))
		_, err = f.WriteString("+")
		must(errors.Join(err, os.Rename("/disk/file", "/disk/renamed")))
		return 0
	})
	outcomes := make(map[string]bool)
	for range 100 {
		must(errors.Join(os.WriteFile("/disk/file", nil, 0o600),
			exec.Command("write", "/disk/").Run()))
		m.PowerOff()
		names, _ := filepath.Glob("/disk/*")
		text, err := os.ReadFile(names[0])
		must(errors.Join(err, os.Remove(names[0])))
		outcomes[fmt.Sprint(names)], outcomes[fmt.Sprintf("%q", text)] = true, true
	}
	expect("power losses", strings.ReplaceAll(fmt.Sprint(outcomes), ":true", ""),
		`map["synced" "synced+" "synced\x00" [/disk/file] [/disk/renamed]]`)
	err := os.WriteFile("/disk/large", make([]byte, 2<<20), 0o600)
	expect("a full disk", errors.Is(err, syscall.ENOSPC), true)
}

func checkFailedCalls(w *World, m *Machine) {
	failNext := func(name string, errno syscall.Errno) {
		w.BeforeFileCall = func(c FileCall) (result syscall.Errno) {
			if c.Name == name {
				result, errno = errno, 0
			}
			return result
		}
	}
	w.Install("fail", func(*Process) int {
		f, err := os.OpenFile("/disk/file", os.O_WRONLY, 0)
		must(err)
		failNext("write", syscall.EDQUOT)
		n, err := f.WriteString("half full")
		expect("a short write", fmt.Sprint(n, errors.Is(err, syscall.EDQUOT)), "4 true")
		failNext("sync", syscall.EIO)
		expect("a failed sync", errors.Is(f.Sync(), syscall.EIO), true)
		must(f.Sync())
		return 0
	})
	must(errors.Join(os.WriteFile("/disk/file", []byte("previous"), 0o600),
		exec.Command("fail", "/disk/").Run()))
	w.BeforeFileCall = nil
	cached, _ := os.ReadFile("/disk/file")
	m.PowerOff()
	kept, _ := os.ReadFile("/disk/file")
	expect("a repeated sync", string(cached)+" "+string(kept), "halfious previous")
}

func checkProcesses(w *World, m *Machine) {
	const address = "127.0.0.2:7"
	w.Install("echo", func(*Process) int {
		signals := make(chan os.Signal, 1)
		signal.Notify(signals, syscall.SIGTERM)
		l, err := net.Listen("tcp", os.Getenv("ADDRESS"))
		must(err)
		c, err := l.Accept()
		must(err)
		time.AfterFunc(time.Millisecond, func() { _, _ = io.Copy(c, c) })
		<-signals
		os.Exit(3)
		return 0
	})
	for name, c := range map[string]struct {
		fault func()
		read  error
		exit  string
	}{
		"none":   {func() {}, nil, "exit status 3"},
		"pause":  {func() { m.Signal(syscall.SIGSTOP) }, os.ErrDeadlineExceeded, "exit status 3"},
		"kill":   {func() { m.Signal(syscall.SIGKILL) }, io.EOF, "signal: killed"},
		"power":  {m.PowerOff, os.ErrDeadlineExceeded, "signal: killed"},
		"reboot": {func() { m.PowerOff(); m.PowerOn() }, syscall.ECONNRESET, "signal: killed"},
	} {
		cmd := exec.Command("echo", "/disk/")
		cmd.Env = []string{"ADDRESS=" + address}
		must(cmd.Start())
		w.work = collectAfterWork + 1
		<-time.After(2 * time.Second)
		conn, err := net.Dial("tcp", address)
		must(err)
		<-time.After(time.Second)
		c.fault()
		_, err = conn.Write([]byte("x"))
		must(errors.Join(err, conn.SetDeadline(time.Now().Add(time.Second))))
		_, err = conn.Read(make([]byte, 1))
		expect(fmt.Sprint(name, ": ", err), errors.Is(err, c.read), true)
		m.Signal(syscall.SIGCONT)
		m.Signal(syscall.SIGTERM)
		expect(name, fmt.Sprint(cmd.Wait()), c.exit)
	}
}
