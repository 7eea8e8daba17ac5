package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/netutil"
)

func TestServeRejectsFlags(t *testing.T) {
	many := make([]string, netutil.MaxMembers+1)
	for i := range many {
		many[i] = fmt.Sprintf("m%d=http://h:%d", i, i+1)
	}
	for _, c := range [][2]string{
		{"--name=", "specify a name"},
		{"--name=a=b", "must not contain ="},
		{"--listen-client-urls=", "--listen-client-urls is empty"},
		{"--listen-client-urls=127.0.0.1:2379", "expected http://host:port"},
		{"--listen-client-urls=https://127.0.0.1:2379", `no certificate`},
		{"--listen-client-urls=http://127.0.0.1", "with a port"},
		{"--listen-client-urls=http://127.0.0.1:99999", "with a port"},
		{"--listen-client-urls=http://127.0.0.1:1/path", "without a path"},
		{"--listen-client-urls=http://0.0.0.0:1", "--advertise-client-urls is required"},
		{"--listen-peer-urls=http://[::]:1", "--initial-advertise-peer-urls is required"},
		{"--listen-peer-urls=x", "--listen-peer-urls"},
		{"--listen-rest-urls=x", "--listen-rest-urls"},
		{"--snapshot-send-rate=65535", "--snapshot-send-rate 65535: must be at least 65536"},
		{"--advertise-client-urls=x", "--advertise-client-urls"},
		{"--initial-cluster=a", "expected name=http://host:port"},
		{"--initial-cluster=a=b", "expected http://host:port"},
		{"--initial-cluster=a=http://h:1", `has no member "default", only a`},
		{"--initial-cluster=" + strings.Join(many, ","), "at most 63"},
		{
			"--initial-cluster=default=http://h:1 --initial-advertise-peer-urls=http://h:2",
			"the two must match",
		},
		{"--initial-cluster-state=old", "expected new or existing"},
		{"--bootstrap-expect=3", "requires --discover"},
		{"--discover=dns:kv", "requires --bootstrap-expect"},
		{"--bootstrap-expect=64 --discover=dns:kv", "at most 63"},
		{"--bootstrap-expect=3 --discover=dns:", "expected dns:NAME"},
		{
			"--bootstrap-expect=3 --discover=dns:kv --initial-cluster=default=http://h:1",
			"choose one of them",
		},
		{
			"--discovery-srv=d --initial-cluster=default=http://h:1",
			"--initial-cluster and --discovery-srv: choose one",
		},
		{"--discovery-endpoints=h:1", "both --discovery-token and --discovery-endpoints"},
		{"--discovery-token=a/b --discovery-endpoints=h:1", "must not contain a slash"},
		{
			"--discovery-token=a --discovery-endpoints=h:1 --discovery-user=u",
			"set --discovery-password",
		},
		{
			"--discovery-token=a --discovery-endpoints=h:1 --discovery-srv=d",
			"--discovery-endpoints and --discovery-srv: choose one",
		},
		{
			"--bootstrap-expect=3 --discover=dns:kv --listen-peer-urls=unix://x",
			"requires a peer URL with a host and port",
		},
		{"--join=x", "expected http://host:port"},
		{"--join=ftp://h:1", "unsupported scheme"},
		{"--join=http://h:1 --join-user=root", "expected NAME:PASSWORD"},
		{"--join-user=root:x", "--join-user requires --join or --discover"},
		{"--statefulset=kv", "--statefulset kv requires --discover"},
		{"--statefulset=kv --bootstrap-expect=3 --discover=dns:kv", "kv-0, kv-1 and so on"},
		{"--heartbeat-interval=0", "at least 1"},
		{"--election-timeout=499", "at least 5 times"},
		{"--election-timeout=50001", "at most 50000"},
		{"--snapshot-count=-1", "a non-negative integer"},
		{"--log-level=loud", "expected debug, info"},
		{"--log-format=xml", "expected json"},
	} {
		t.Chdir(t.TempDir())
		r := runLine(t, "", append([]string{"serve"}, strings.Fields(c[0])...)...)
		if r.status != exitUsage || !strings.Contains(r.errOut, c[1]) ||
			strings.Count(r.errOut, "\n") != 1 {
			t.Errorf("%s: want %q, got\n%v", c[0], c[1], r)
		}
		if entries, _ := os.ReadDir("."); len(entries) != 0 {
			t.Errorf("%s: left %v behind", c[0], entries)
		}
	}
}

// served is a member that runs in this process.
type served struct {
	client, peer, rest string

	args   []string
	stop   context.CancelFunc
	log    *safeBuffer
	result chan int
}

// newServe configures a member with unused addresses.
func newServe(t *testing.T, dataDir string) *served {
	t.Helper()
	s := &served{client: freeAddress(t), peer: freeAddress(t), rest: freeAddress(t)}
	s.args = []string{
		"serve", "--data-dir=" + dataDir, "--listen-client-urls=http://" + s.client,
		"--listen-peer-urls=http://" + s.peer,
		"--listen-rest-urls=http://" + s.rest,
	}
	return s
}

// run starts kvorum serve in the background.
func (s *served) run(t *testing.T) {
	t.Helper()
	s.log, s.result = new(safeBuffer), make(chan int, 1)
	var ctx context.Context
	ctx, s.stop = context.WithCancel(context.Background())
	ended := make(chan struct{})
	t.Cleanup(func() { s.stop(); <-ended })
	go func() {
		defer close(ended)
		status := run(ctx, s.args, strings.NewReader(""), io.Discard, s.log)
		s.awaitUnlock()
		s.result <- status
	}()
}

// start starts kvorum serve in the background and waits until it is ready.
func (s *served) start(t *testing.T) {
	t.Helper()
	s.log, s.result = new(safeBuffer), make(chan int, 1)
	var ctx context.Context
	ctx, s.stop = context.WithCancel(context.Background())
	ended := make(chan struct{})
	t.Cleanup(func() { s.stop(); <-ended }) // wait before its directory is deleted
	reader, writer := io.Pipe()
	go func() {
		defer close(ended)
		status := run(ctx, s.args, strings.NewReader(""), io.Discard,
			io.MultiWriter(writer, s.log))
		s.awaitUnlock()
		s.result <- status
		writer.Close()
	}()
	lines := bufio.NewScanner(reader)
	for lines.Scan() {
		if strings.Contains(lines.Text(), "serving client traffic") &&
			strings.Contains(lines.Text(), s.rest) {
			go func() { _, _ = io.Copy(io.Discard, reader) }()
			return
		}
	}
	t.Fatalf("the member exited with status %d:\n%s", <-s.result, s.log)
}

// awaitUnlock waits until the member has released its data directory. The command returns when a
// graceful shutdown times out, and relies on process exit to release the directory. In a test, the
// process keeps running.
func (s *served) awaitUnlock() {
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	for _, arg := range s.args {
		dir, found := strings.CutPrefix(arg, "--data-dir=")
		for ; found; <-ticker.C {
			lock, err := datadir.LockToRead(dir)
			if err == nil {
				_ = lock.Close()
			}
			found = errors.Is(err, datadir.ErrInUse)
		}
	}
}

func freeAddress(t *testing.T) string {
	t.Helper()
	for range 1000 {
		port := firstPort + rand.IntN(portCount)
		if port >= firstRecordedPort && port <= lastRecordedPort {
			continue
		}
		address := fmt.Sprintf("127.0.0.1:%d", port)
		if _, given := givenAddresses.LoadOrStore(address, true); given {
			continue
		}
		if listener, err := net.Listen("tcp", address); err == nil {
			_ = listener.Close()
			return address
		}
	}
	t.Fatal("no port is free")
	return ""
}

// The tests use ports below the ephemeral range and below the range of package procs, so that
// neither an outgoing connection nor a test of another package takes a port that is not bound yet.
// A subprocess of runInSubprocess uses a part of this range.
var firstPort, portCount = 10_000, 11_000

// The logical clusters in the data of the releases need these ports.
const firstRecordedPort, lastRecordedPort = 20381, 20385

// givenAddresses records the addresses that freeAddress has returned.
var givenAddresses sync.Map

func httpDo(t *testing.T, method, url, body string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	res, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(res)
}

func TestServeOneMember(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	s := newServe(t, dir)
	s.start(t)
	if r := runLine(t, "", "put", "k", "by gRPC", "--endpoints", s.client); r.status != 0 {
		t.Fatal(r)
	}
	if status, body := httpDo(t, "GET", "http://"+s.client+"/kv/k", ""); status != 200 ||
		body != "by gRPC" {
		t.Errorf("GET /kv/k: %d %q", status, body)
	}
	if status, body := httpDo(t, "PUT", "http://"+s.client+"/kv/k2", "by HTTP"); status/100 != 2 {
		t.Errorf("PUT /kv/k2: %d %q", status, body)
	}
	if r := runLine(t, "", "get", "k2", "--endpoints", s.client); r.out != "by HTTP" {
		t.Error(r)
	}
	if status, body := httpDo(t, "PUT", "http://"+s.rest+"/k3", "as raftexample"); status != 204 {
		t.Errorf("PUT /k3: %d %q", status, body)
	}
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("data directory: %v, %v", info.Mode(), err)
	}
	r := runLine(t, "", "serve", "--data-dir="+dir, "--listen-client-urls=http://"+freeAddress(t),
		"--listen-peer-urls=http://"+freeAddress(t))
	if r.status != exitUsage || strings.Count(r.errOut, "kvorum: ") != 1 {
		t.Errorf("a second member on the same directory: %v", r)
	}
	r = runLine(t, "", s.args...)
	if r.status != exitUsage || !strings.Contains(r.errOut,
		"the address "+s.client+
			" is in use: stop the process that is listening on it, or choose another address "+
			"with --listen-client-urls") {
		t.Errorf("busy port: %v", r)
	}
	s.stop()
	if status := <-s.result; status != 0 {
		t.Fatalf("status %d after a signal:\n%s", status, s.log)
	}
	if strings.Contains(s.log.String(), `"level":"error"`) {
		t.Errorf("an error was logged in normal operation:\n%s", s.log)
	}
	s.start(t)
	if r := runLine(t, "", "get", "k", "--endpoints", s.client); r.out != "by gRPC" {
		t.Errorf("after a restart: %v", r)
	}
	s.stop()
	<-s.result
}

func TestServeRejectsDirectories(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	foreign := t.TempDir()
	for _, path := range []string{file, filepath.Join(foreign, "letter.txt")} {
		if err := os.WriteFile(path, []byte("Dear"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, dir := range []string{file, filepath.Join(file, "below"), foreign} {
		r := runLine(t, "", "serve", "--data-dir="+dir,
			"--listen-client-urls=http://"+freeAddress(t),
			"--listen-peer-urls=http://"+freeAddress(t))
		if r.status != exitUsage || !strings.Contains(r.errOut, dir) ||
			strings.Count(r.errOut, "--data-dir") != 1 {
			t.Errorf("%s: want an error with exactly one remedy, got %v", dir, r)
		}
	}
	if text, err := os.ReadFile(filepath.Join(foreign, "letter.txt")); err != nil ||
		string(text) != "Dear" {
		t.Errorf("the file in the unrelated directory changed: %q, %v", text, err)
	}
}

// TestServeStopsWithStdin closes standard input once the member serves. If it were closed earlier,
// a slow startup would be abandoned instead of being stopped gracefully.
func TestServeStopsWithStdin(t *testing.T) {
	var log safeBuffer
	stdin, stdinWriter := io.Pipe()
	logReader, logWriter := io.Pipe()
	defer logWriter.Close()
	go func() {
		for lines := bufio.NewScanner(logReader); lines.Scan(); {
			if strings.Contains(lines.Text(), "serving client traffic") {
				stdinWriter.Close()
			}
		}
	}()
	status := run(t.Context(),
		[]string{
			"serve", "--stop-with-stdin", "--data-dir=" + t.TempDir(),
			"--listen-client-urls=http://" + freeAddress(t),
			"--listen-peer-urls=http://" + freeAddress(t),
		}, stdin, io.Discard, io.MultiWriter(&log, logWriter))
	if status != 0 || !strings.Contains(log.String(), `"msg":"stopping"`) {
		t.Fatalf("status %d:\n%s", status, log.String())
	}
}
