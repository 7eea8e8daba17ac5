package main

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// TestAuditLogSurvivesSIGHUP rotates the audit log as logrotate does with a postrotate script.
func TestAuditLogSurvivesSIGHUP(t *testing.T) {
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	s, path := newServe(t, filepath.Join(dir, "data")), filepath.Join(dir, "audit.log")
	member := exec.CommandContext(t.Context(), program, append(s.args, "--audit-log="+path)...)
	member.Env = append(os.Environ(), beProgramEnv+"=1")
	log, err := member.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := member.Start(); err != nil {
		t.Fatal(err)
	}
	for lines := bufio.NewScanner(log); lines.Scan(); {
		if strings.Contains(lines.Text(), "ready to serve client requests") {
			break
		}
	}
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	if err := member.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	mustRun(t, []string{"--endpoints=" + s.client}, "put rotated v")
	if err := member.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	rest, _ := io.ReadAll(log)
	if err := member.Wait(); err != nil {
		t.Fatalf("%v: %s", err, rest)
	}
	if data, err := os.ReadFile(path); !strings.Contains(string(data), `"key":"rotated"`) {
		t.Errorf("the new file lacks the write: %s, %v", data, err)
	}
}
