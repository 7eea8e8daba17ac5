package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hosttest"
)

var (
	kills   = flag.Int("kills", 3, "number of members to kill")
	sizeMiB = flag.Int("size", 8, "size of the database before members join, in MiB")
)

const serveVariable = "SQLITE_TEST_SERVE"

func TestMain(m *testing.M) {
	if os.Getenv(serveVariable) == "" {
		os.Exit(m.Run())
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // until the test exits
		os.Exit(1)
	}()
	main()
}

func sql(statements ...string) []byte {
	for i, s := range statements {
		statements[i] = fmt.Sprintf(`{"sql": %q}`, s)
	}
	return []byte("[" + strings.Join(statements, ",") + "]")
}

func TestConformance(t *testing.T) {
	hosttest.Check(t, hosttest.Workload{
		NonBlockingSnapshots: true,

		NewState: func() host.State { return host.OnEngine(&engine{}) },
		Commands: [][]byte{
			sql("CREATE TABLE t (name UNIQUE, at DEFAULT CURRENT_TIMESTAMP)"),
			sql("INSERT INTO t (name) VALUES ('a') RETURNING rowid"),
			sql("INSERT INTO t (name) VALUES ('b')", "INSERT INTO t (name) VALUES ('a')"),
			sql("UPDATE t SET name = name || 'x'"),
			sql("INSERT INTO t (name) VALUES (random())"),
		},
		Queries: [][]byte{sql("SELECT * FROM t ORDER BY name")},
	})
}

func TestRejectedRequestsChangeNothing(t *testing.T) {
	e := &engine{}
	if _, err := e.Open(t.TempDir()); err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	apply := func(request []byte) ([]byte, error) { return e.Apply(host.CommandInfo{}, request) }
	_, err := apply(sql("CREATE TABLE t (n DATE UNIQUE, r DEFAULT (random()))",
		"CREATE INDEX i ON t (r)", "INSERT INTO t VALUES (1, 1);"))
	if err != nil {
		t.Fatal(err)
	}
	for _, bad := range []string{
		"INSERT INTO t VALUES (1, 1)", "INSERT OR ROLLBACK INTO t VALUES (1, 1)", "COMMIT", "",
		"RELEASE command", "INSERT INTO t (n) VALUES (3)", "SELECT datetime('now')", "VACUUM",
		"DELETE FROM " + metadataTable, "DROP TABLE RAFT_METADATA", "PRAGMA user_version = 1",
		"CREATE TEMP TABLE u (n)", "CREATE TABLE temp.u (n)", "ATTACH ':memory:' AS other",
		"SELECT 1; SELECT 2", "SELECT ?", "SELECT 1e999", "SELECT zeroblob(20000)",
		"SELECT count(*) FROM RAFT_METADATA", `SELECT rootpage FROM "SQLite_Master"`,
		"CREATE VIEW v AS SELECT * FROM sqlite_schema", "SELECT * FROM pragma_page_count",
	} {
		result, err := apply(sql("INSERT INTO t VALUES (2, 2)", bad))
		if err == nil || !isDeterministic(err) || strings.Contains(err.Error(), "local failure") {
			t.Errorf("%q: %s, %v", bad, result, err)
		}
	}
	if err := e.Commit(nil); err != nil {
		t.Fatal(err)
	}
	if got, err := e.Query(sql("SELECT n FROM t")); string(got) != "[[[1]]]" {
		t.Errorf("the table has %s, %v", got, err)
	}
	if _, err := e.Query(sql("SELECT * FROM sqlite_master")); err != nil {
		t.Error(err)
	}
	if _, err := e.Query(sql("DELETE FROM t")); err == nil {
		t.Error("a query was allowed to write")
	}
}

// TestSnapshotIgnoresLaterCommands writes enough for checkpoints while a snapshot is open, both
// after a complete checkpoint and with pages that are only in the WAL.
func TestSnapshotIgnoresLaterCommands(t *testing.T) {
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	const large = "INSERT INTO t VALUES (zeroblob(5000000))" // triggers a checkpoint
	for _, last := range []string{large, "INSERT INTO t VALUES (1)"} {
		e, dir := &engine{}, t.TempDir()
		commit := func(statement string) {
			_, err := e.Apply(host.CommandInfo{}, sql(statement))
			must(err, e.Commit(nil))
		}
		_, err := e.Open(t.TempDir())
		must(err)
		commit("CREATE TABLE t (b)")
		commit(large)
		commit(last)
		s, err := e.Snapshot()
		must(err)
		commit("DELETE FROM t")
		commit(large)
		must(e.Restore(dir, s), s.Close(), e.Close())
		_, err = e.Open(dir)
		must(err)
		if got, err := e.Query(sql("SELECT count(b) FROM t")); string(got) != "[[[2]]]" {
			t.Errorf("after %q: %s, %v", last, got, err)
		}
		must(e.Close())
	}
}

// group runs three members as processes.
type group struct {
	t         *testing.T
	dir       string
	addresses [3]string
	processes [3]*exec.Cmd
}

func (g *group) start(i int) {
	args := []string{"--raft_id", strconv.Itoa(i), "--address", g.addresses[i],
		"--raft_data_dir", g.dir, "--raft_bootstrap"}
	if i > 0 {
		args[len(args)-1] = "--join=" + g.addresses[0]
	}
	cmd := exec.Command(os.Args[0], args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), serveVariable+"=1"), g.t.Output()
	if _, err := cmd.StdinPipe(); err != nil {
		g.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		g.t.Fatal(err)
	}
	g.processes[i] = cmd
}

func (g *group) kill(i int) {
	if cmd := g.processes[i]; cmd != nil {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
}

// post retries a request on the given members until it has a final response.
func (g *group) post(members []string, path, key string, body []byte) (int, string) {
	ctx, cancel := context.WithTimeout(g.t.Context(), 20*time.Minute)
	defer cancel()
	for ctx.Err() == nil {
		req, _ := http.NewRequestWithContext(ctx, "POST",
			"http://"+members[rand.IntN(len(members))]+path, bytes.NewReader(body))
		req.Header.Set("Idempotency-Key", key)
		if resp, err := http.DefaultClient.Do(req); err == nil {
			text, err := io.ReadAll(resp.Body)
			if resp.Body.Close(); err == nil && resp.StatusCode < 500 {
				return resp.StatusCode, strings.TrimSpace(string(text))
			}
		}
		<-time.After(20 * time.Millisecond)
	}
	return 0, ctx.Err().Error()
}

func (g *group) must(members []string, path, key string, body []byte) string {
	code, text := g.post(members, path, key, body)
	if code != http.StatusOK {
		g.t.Errorf("%s: %d %s", body, code, text)
	}
	return text
}

// checkMemory checks the peak resident size of a member, on Linux.
func (g *group) checkMemory(i int) {
	status, _ := os.ReadFile(filepath.Join("/proc", strconv.Itoa(g.processes[i].Process.Pid), "status"))
	if found := regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status); found != nil {
		kiB, _ := strconv.Atoi(string(found[1]))
		if g.t.Logf("member %d: peak memory %d MiB", i, kiB>>10); kiB >= 200<<10 {
			g.t.Error("that is more than 200 MiB")
		}
	}
}

// TestJoinAndKills adds members and then kills them, while clients insert numbers exactly once.
func TestJoinAndKills(t *testing.T) {
	g := &group{t: t, dir: t.TempDir()}
	var reserved []net.Listener
	for i := range g.addresses {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		g.addresses[i], reserved = l.Addr().String(), append(reserved, l)
		defer g.kill(i)
	}
	all, first := g.addresses[:], g.addresses[:1]
	reserved[0].Close()
	g.start(0)
	g.must(first, "/execute", "create", sql("CREATE TABLE t (n)", "CREATE TABLE filler (b)"))
	if code, _ := g.post(first, "/execute", "create", sql("DROP TABLE t")); code != 422 {
		t.Errorf("a reused key: status %d", code)
	}
	for i := range *sizeMiB / 4 {
		g.must(first, "/execute", fmt.Sprint("fill", i),
			sql("INSERT INTO filler VALUES (zeroblob(4194304))"))
	}
	var (
		clients  sync.WaitGroup
		inserted atomic.Int64
		targets  atomic.Pointer[[]string]
	)
	load, stop := context.WithCancel(t.Context())
	defer clients.Wait()
	defer stop()
	targets.Store(&first)
	for range 4 {
		clients.Go(func() {
			for load.Err() == nil && !t.Failed() {
				n := fmt.Sprint(inserted.Add(1))
				g.must(*targets.Load(), "/execute", n, sql("INSERT INTO t VALUES ("+n+")"))
			}
		})
	}
	count := sql("SELECT count(*), count(DISTINCT n) FROM t", "SELECT count(*) FROM filler")
	for i := 1; i < len(all); i++ {
		reserved[i].Close()
		g.start(i)
		g.must(all[i:i+1], "/query", "", count)
		g.checkMemory(0)
		g.checkMemory(i)
	}
	targets.Store(&all)
	for n := range *kills {
		i := n % len(all)
		g.kill(i)
		g.start(i)
		g.must(all[i:i+1], "/query", "", count)
	}
	stop()
	clients.Wait()
	want := fmt.Sprintf("[[[%d,%[1]d]],[[%d]]]", inserted.Load(), *sizeMiB/4)
	t.Log("every member must have", want)
	for i := range all {
		if got := g.must(all[i:i+1], "/query", "", count); got != want {
			t.Errorf("member %d has %s, want %s", i, got, want)
		}
	}
}
