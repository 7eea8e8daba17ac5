package raftdemo

import (
	"context"
	"encoding/xml"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// TestExperiments runs each experiment with the real programs and minimal workloads.
func TestExperiments(t *testing.T) {
	testrun.RequireFull(t)
	built, err := Build(t.Context(), "../../..")
	if err != nil {
		t.Fatal(err)
	}
	b := &Bench{Programs: built, Dir: t.TempDir(), Load: time.Second / 2, Logf: t.Logf}
	for name, run := range map[string]func(context.Context) (*Experiment, error){
		"kvstore": func(ctx context.Context) (*Experiment, error) {
			return b.saturate(ctx, "kvstore", "Memory", make([]string, 3), 1, 2)
		},
		"diskstorage": func(ctx context.Context) (*Experiment, error) {
			return b.saturate(ctx, "diskstorage", "Disk", make([]string, 3), 1, 2)
		},
		"diskstorages": func(ctx context.Context) (*Experiment, error) {
			return b.sideBySide(ctx, "diskstorage", "Disks", make([]string, 3), 2, 1)
		},
		"groups":   func(ctx context.Context) (*Experiment, error) { return b.scale(ctx, 1, 2) },
		"recovery": func(ctx context.Context) (*Experiment, error) { return b.recover(ctx, 1, 2) },
	} {
		e, err := run(t.Context())
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if len(e.Rows) != 2 || len(e.Rows[0]) != len(e.Head) || len(e.Shapes) == 0 {
			t.Errorf("%s: %+v", name, e)
		}
		for _, l := range e.Lines {
			if len(l.Points) != 2 || l.Points[1].X <= 0 || l.Points[1].Y <= 0 {
				t.Errorf("%s: %s has %v", name, l.Name, l.Points)
			}
		}
		checkPicture(t, e)
	}
}

// pictureBytesMax keeps the charts small enough to commit.
const pictureBytesMax = 30 << 10

func checkPicture(t *testing.T, e *Experiment) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "picture.svg")
	if err := e.Draw(file); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(file)
	if err != nil || len(text) > pictureBytesMax || !strings.Contains(string(text), e.Title) {
		t.Errorf("%s: chart has %d bytes, %v", e.Name, len(text), err)
	}
	for d := xml.NewDecoder(strings.NewReader(string(text))); ; {
		if _, err := d.Token(); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			t.Fatal(err)
		}
	}
}

// TestFailures checks that failures are reported.
func TestFailures(t *testing.T) {
	b := &Bench{Programs: t.TempDir(), Dir: t.TempDir(), Load: time.Second, Logf: t.Logf}
	if _, err := b.Run(t.Context(), "kvstore"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("without programs: %v", err)
	}
	broken := []byte("#!/bin/sh\necho it is broken\nexit 1\n")
	if err := os.WriteFile(filepath.Join(b.Programs, "kvstore"), broken, 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := b.Run(t.Context(), "groups"); err == nil ||
		!strings.Contains(err.Error(), "it is broken") {
		t.Errorf("with a broken program: %v", err)
	}
	if _, err := b.Run(t.Context(), "nothing"); err == nil {
		t.Error("an unknown experiment was accepted")
	}
}
