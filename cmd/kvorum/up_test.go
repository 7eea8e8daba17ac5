package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/devcluster"
	"github.com/kvorum/kvorum/internal/ops/updir"
)

// safeBuffer is a buffer that is safe for concurrent use.
type safeBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
	// more is closed by the next Write. It is nil if there is no waiter.
	more chan struct{}
}

// await waits until all of the texts have been written, or the test ends.
func (b *safeBuffer) await(t *testing.T, texts ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for {
		b.mu.Lock()
		text := b.buf.String()
		if b.more == nil {
			b.more = make(chan struct{})
		}
		more := b.more
		b.mu.Unlock()
		if !slices.ContainsFunc(texts, func(want string) bool {
			return !strings.Contains(text, want)
		}) {
			return
		}
		select {
		case <-more:
		case <-ctx.Done():
			t.Errorf("%q never appeared:\n%s", texts, text)
			return
		}
	}
}

func (b *safeBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.more != nil {
		close(b.more)
		b.more = nil
	}
	return b.buf.Write(p)
}

func (b *safeBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

// freeBase reserves a range of ports for a local cluster, as freeAddress does for one port, and
// returns the first.
func freeBase(t *testing.T) int {
	t.Helper()
	const ports = 40
	for range 1000 {
		base, given := firstPort+ports*rand.IntN(portCount/ports), false
		for port := base; port < base+ports; port++ {
			_, other := givenAddresses.LoadOrStore(fmt.Sprintf("127.0.0.1:%d", port), true)
			given = given || other
		}
		if !given {
			return base
		}
	}
	t.Fatal("no ports are free")
	return 0
}

func TestUpOnlyOnceInADirectory(t *testing.T) {
	dir := t.TempDir()
	cluster, err := devcluster.Open(devcluster.Config{Dir: dir, BasePort: freeBase(t),
		Log: io.Discard})
	if err != nil {
		t.Fatal(err)
	}
	r := runLine(t, "", "up", "--dir", dir)
	if r.status != exitUsage || !strings.Contains(r.errOut, "already running in "+dir) {
		t.Fatalf("a second kvorum up: %v", r)
	}
	cluster.Close()
}

func TestUpRejectsCorruptLayout(t *testing.T) {
	for text, want := range map[string]string{
		"{":            "is corrupt",
		`{"format":2}`: "use a newer kvorum",
		`{"format":1}`: "is corrupt",
		`{"format":1,"token":"t","nodes":[{"name":"../x","client":"127.0.0.1:1","peer":"127.0.0.1:2"}]}`: "is corrupt",
		`{"format":1,"token":"t","nodes":[{"name":"x","client":"127.0.0.1","peer":"127.0.0.1:2"}]}`:      "is corrupt",
		`{"format":1,"token":"t","nodes":[` +
			strings.Repeat(`{"name":"x","client":"a:1","peer":"a:2"},`, updir.MaxNodes) +
			`{"name":"x","client":"a:1","peer":"a:2"}]}`: "is corrupt",
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "up.json"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		r := runLine(t, "", "up", "--dir", dir)
		if r.status != exitUsage || !strings.Contains(r.errOut, want) {
			t.Errorf("%s: got %v, want %q", text, r, want)
		}
	}
}

func TestUpLeavesAForeignDirectoryAlone(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "letter.txt"), []byte("Dear"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := runLine(t, "", "up", "--dir", dir)
	if r.status != exitUsage || !strings.Contains(r.errOut,
		"contains unrelated files (letter.txt)") {
		t.Errorf("got %v", r)
	}
	if entries, _ := os.ReadDir(dir); len(entries) != 1 {
		t.Errorf("something was added: %v", entries)
	}
}

func TestEndpointsOfTheClusterInThisDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	base := freeBase(t)
	cluster, err := devcluster.Open(devcluster.Config{Dir: updir.DefaultDir, Nodes: 2,
		BasePort: base,
		Log:      io.Discard})
	if err != nil {
		t.Fatal(err)
	}
	cluster.Close()
	if r := runLine(t, "", "inspect", updir.DefaultDir); r.status != exitUsage ||
		!strings.Contains(r.errOut, "such as "+filepath.Join(updir.DefaultDir, "node1")) {
		t.Errorf("inspect of the cluster directory: %v", r)
	}
	for _, c := range []struct{ flag, env, want string }{
		{"", "", fmt.Sprintf("http://127.0.0.1:%d http://127.0.0.1:%d", base, base+2)},
		{"", "a:1, b:2,", "a:1 b:2"},
		{"c:3", "a:1", "c:3"},
	} {
		t.Setenv(clientflags.EndpointsEnv, c.env)
		if got := strings.Join((&clientflags.Flags{Endpoints: c.flag}).List(), " "); got != c.want {
			t.Errorf("flag %q, environment %q: got %s, want %s", c.flag, c.env, got, c.want)
		}
	}
	t.Setenv(clientflags.EndpointsEnv, "")
	t.Chdir(t.TempDir())
	if got := strings.Join((&clientflags.Flags{}).List(), " "); got != clientflags.DefaultEndpoint {
		t.Errorf("default endpoints: %s", got)
	}
}
