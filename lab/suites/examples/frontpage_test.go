package examples

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func frontPage(t *testing.T) string {
	page, err := os.ReadFile("../README.md")
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

// TestFrontPageCommands runs the commands in the repository's README. This test is itself a part of
// "make test", so that command only prints its recipe here.
func TestFrontPageCommands(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	// The programs run in a temporary directory, so that they leave no data in the repository.
	launcher := filepath.Join(t.TempDir(), "launch")
	text := fmt.Sprintf("#!/bin/sh\ncd '%s' && exec \"$@\"\n", t.TempDir())
	if err := os.WriteFile(launcher, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	all := steps(strings.NewReplacer(
		"go run ./cmd/kvorum up\n", "go run -exec="+launcher+" ./cmd/kvorum up &\n",
		"go run ", "go run -exec="+launcher+" ",
		"make test\n", "make -n test\n",
	).Replace(frontPage(t)))
	if len(all) < 2 || len(all[1].prints) == 0 {
		t.Fatalf("the README lacks its commands, or their output: %q", all)
	}
	all[0].prints = []string{"cluster is ready", "go test "}
	runSteps(t, all, "PATH="+os.Getenv("PATH"))
}

func TestFrontPageProgramCompiles(t *testing.T) {
	const header = `package main

import ("encoding/json"; "flag"; "io"; "log"; "github.com/kvorum/kvorum/host")

`
	_, program, _ := strings.Cut(frontPage(t), "```go\n")
	program, _, _ = strings.Cut(program, "```")
	source := filepath.Join(t.TempDir(), "main.go")
	if err := os.WriteFile(source, []byte(header+program), 0o600); err != nil {
		t.Fatal(err)
	}
	build := exec.Command("go", "build", "-ldflags=-w", "-o", t.TempDir(), source)
	if out, err := build.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
