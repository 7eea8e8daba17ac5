package host_test

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// guideFile matches a Go code block with a file name in the guides.
var guideFile = regexp.MustCompile("(?ms)^```go (\\S+)$\n(.*?)^```$")

// writeGuide creates a module from the files in the guides and returns its directory.
func writeGuide(t *testing.T) string {
	t.Helper()
	var page []byte
	for _, path := range []string{
		"../docs/getting-started/first-replicated-service.md", "../docs/guides/raft-library.md",
	} {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		page = append(page, text...)
	}
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	write := func(name string, text []byte) {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	files := guideFile.FindAllSubmatch(page, -1)
	for _, f := range files {
		write(string(f[1]), f[2])
		if lines := bytes.Count(f[2], []byte("\n")); lines >= 150 {
			t.Errorf("%s has %d lines, want fewer than 150", f[1], lines)
		}
	}
	if len(files) != 3 {
		t.Fatalf("the guides have %d files, want 3", len(files))
	}
	// Reuse this module's requirements instead of running go mod tidy, so that nothing is
	// downloaded.
	mod, err := os.ReadFile("../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	sum, err := os.ReadFile("../go.sum")
	if err != nil {
		t.Fatal(err)
	}
	text := strings.Replace(string(mod), "module github.com/kvorum/kvorum", "module counter", 1)
	write("go.mod", []byte(text+"\nrequire github.com/kvorum/kvorum v0.0.0\n"+
		"replace github.com/kvorum/kvorum => "+root+"\n"))
	write("go.sum", sum)
	return dir
}

// command runs a program in dir and returns its output.
func command(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOWORK=off",
		"GOFLAGS="+os.Getenv("GOFLAGS")+" -mod=mod -ldflags=-w") // -w links faster
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", name, args, err, out)
	}
	return string(out)
}

// TestGuide vets the programs of the tutorial and the library guide in a separate module. A full
// run starts the counter on three processes, and kills and restarts each in turn.
func TestGuide(t *testing.T) {
	testrun.RequireE2E(t)
	if testing.Short() {
		t.Skip("builds a program")
	}
	dir := writeGuide(t)
	command(t, dir, "go", "vet", "./...")
	if !testrun.IsFull() {
		return // linking and running the programs is slow
	}
	command(t, dir, "go", "build", "-o", "counter", ".")
	command(t, dir, "go", "test", "./seats")

	addresses, err := procs.FreePorts(3)
	if err != nil {
		t.Fatal(err)
	}
	names := []string{"a", "b", "c"}
	start := func(i int) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "./counter", "--raft_id", names[i],
			"--address", addresses[i], "--bootstrap-expect", "3",
			"--join", strings.Join(addresses, ","))
		cmd.Dir = dir
		cmd.Stderr = testLog{t}
		cmd.SysProcAttr = procs.WithParent()
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		return cmd
	}
	add := func(numbers ...string) string {
		t.Helper()
		return strings.TrimSpace(command(t, dir, "./counter",
			append([]string{"--group", strings.Join(addresses, ",")}, numbers...)...))
	}
	members := make([]*exec.Cmd, len(names))
	for i := range members {
		members[i] = start(i)
	}
	t.Cleanup(func() {
		for _, m := range members {
			_ = m.Process.Kill()
			_ = m.Wait()
		}
	})
	awaitVoters(t, addresses[0], len(members))
	if got := add("5", "7"); got != "12" {
		t.Fatalf("5 + 7 = %q", got)
	}
	want := []string{"13", "14", "15"}
	for i, m := range members {
		if err := m.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		_ = m.Wait()
		if got := add("1"); got != want[i] {
			t.Errorf("without %s: %q, want %s", names[i], got, want[i])
		}
		members[i] = start(i)
		awaitCaughtUp(t, addresses[i])
	}
}

// poll calls f with a client for the member until f returns true.
func poll(t *testing.T, address string, f func(context.Context, hostpb.HostClient) bool) {
	t.Helper()
	conn, err := grpc.NewClient(address,
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx := within(t)
	for !f(ctx, hostpb.NewHostClient(conn)) {
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			t.Fatalf("timed out waiting for %s", address)
		}
	}
}

func awaitVoters(t *testing.T, address string, n int) {
	t.Helper()
	poll(t, address, func(ctx context.Context, c hostpb.HostClient) bool {
		resp, err := c.Members(ctx, &hostpb.MembersRequest{})
		voters := 0
		for _, m := range resp.GetMembers() {
			if !m.GetLearner() {
				voters++
			}
		}
		return err == nil && voters == n
	})
}

// awaitCaughtUp waits until a member serves a linearizable query.
func awaitCaughtUp(t *testing.T, address string) {
	t.Helper()
	poll(t, address, func(ctx context.Context, c hostpb.HostClient) bool {
		_, err := c.Query(ctx, &hostpb.QueryRequest{})
		return err == nil
	})
}
