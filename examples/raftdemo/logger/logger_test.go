package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/kvorum/kvorum/examples/raftdemo/command"
	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hosttest"
)

func newTestWrites(t *testing.T, path string) *writes {
	t.Helper()
	e, err := openExport(path, func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.log.Close() })
	return newWrites(e)
}

func (w *writes) set(t *testing.T, index uint64, key, value string) {
	t.Helper()
	w.SetIndex(host.Index(index))
	c := command.Command{Port: "15000", Op: command.Set, Key: key, Value: value}
	if _, err := w.Apply(c.Append(nil)); err != nil {
		t.Fatal(err)
	}
}

// exported returns a summary of the export file's records.
func (w *writes) exported(t *testing.T) (out string) {
	t.Helper()
	f, err := os.Open(w.export.path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for {
		c, err := command.ReadRecord(f)
		if errors.Is(err, io.EOF) {
			return strings.TrimSpace(out)
		}
		if err != nil {
			t.Fatal(err)
		}
		out += fmt.Sprintf("%d:%s=%s ", c.ID, c.Key, c.Value)
	}
}

// TestRecordFormat compares a record with the bytes written by raft-demo's logger.
func TestRecordFormat(t *testing.T) {
	w := newTestWrites(t, t.TempDir()+"/log")
	w.set(t, 6, "k", "hello")
	want := "\x00\x00\x00\x15\x08\x06\x12\x0515000\x18\x01\x22\x01k\x2a\x05hello"
	if got, err := os.ReadFile(w.export.path); err != nil || string(got) != want {
		t.Errorf("got %q, want %q, %v", got, want, err)
	}
}

// TestStateWithoutKeys covers the state of an earlier logger, which stored only an index. Without
// an archive, every response would lack the earlier keys.
func TestStateWithoutKeys(t *testing.T) {
	index := command.Command{ID: 9}.AppendRecord(nil)
	key := command.Command{Op: command.Set, Key: "x", Value: "y"}.AppendRecord(nil)
	for _, c := range []struct {
		state      []byte
		unarchived bool
		want       error
	}{
		{index, true, errWithoutKeys}, {index, false, nil}, {nil, true, nil},
		{slices.Concat(index, key), true, nil},
		{command.Command{}.AppendRecord(nil), true, nil},
	} {
		w := newWrites(nil)
		w.unarchived = c.unarchived
		if err := w.Restore(bytes.NewReader(c.state)); !errors.Is(err, c.want) {
			t.Errorf("%q, %v: %v, want %v", c.state, c.unarchived, err, c.want)
		}
	}
}

// TestExportResumes checks that commands reapplied after a restart are exported once, and that a
// snapshot replaces the commands in a gap.
func TestExportResumes(t *testing.T) {
	w := newTestWrites(t, t.TempDir()+"/log")
	w.set(t, 1, "a", "1")
	w.set(t, 2, "b", "1")
	w.set(t, 2, "b", "2") // in the same entry
	var own bytes.Buffer
	if err := w.Snapshot(&own); err != nil {
		t.Fatal(err)
	}
	w = newTestWrites(t, w.export.path)
	if err := w.Restore(&own); err != nil {
		t.Fatal(err)
	}
	w.set(t, 2, "b", "1")
	w.set(t, 2, "b", "2")
	w.set(t, 4, "c", "1")
	if got := w.exported(t); got != "1:a=1 2:b=1 2:b=2 4:c=1" {
		t.Errorf("after a restart: %s", got)
	}
	state := command.Command{ID: 9}.AppendRecord(nil)
	state = command.Command{Op: command.Set, Key: "x", Value: "y"}.AppendRecord(state)
	if err := w.Restore(bytes.NewReader(state)); err != nil {
		t.Fatal(err)
	}
	w.set(t, 10, "z", "1")
	if got := w.exported(t); got != "9:x=y 10:z=1" {
		t.Errorf("after a gap: %s", got)
	}
	if _, err := os.Stat(w.export.path + ".until-4"); err != nil {
		t.Errorf("export from before the gap: %v", err)
	}
}

func TestRequests(t *testing.T) {
	for line, want := range map[string]request{
		"127.0.0.1:5000-0\n":          {sender: "127.0.0.1:5000"},
		"my-host:5000-7":              {sender: "my-host:5000", first: 7},
		"[::1]:5000-7-9\n":            {sender: "[::1]:5000", first: 7, last: 9, interval: true},
		"a:1-7-9-last":                {sender: "a:1", first: 7, last: 9, interval: true, reduced: true},
		"node-1-truncate-5":           {sender: "node-1", last: 5, truncate: true},
		"hello":                       {},
		"":                            {},
		"a:1-9-7":                     {},
		"a:1-9-last":                  {},
		"-5":                          {},
		"a:1-99999999999999999999999": {},
	} {
		got, err := parseRequest(line)
		if got != want || (err != nil) != (want == request{}) {
			t.Errorf("%q: %+v, %v", line, got, err)
		}
	}
}

func FuzzRequest(f *testing.F) {
	f.Add("a:1-7-9-last")
	f.Add("n-truncate-5\n")
	f.Fuzz(func(t *testing.T, line string) {
		r, err := parseRequest(line)
		if err == nil && (r.sender == "" || r.interval && r.first > r.last || r.truncate &&
			r.interval) {
			t.Errorf("%q: %+v", line, r)
		}
	})
}

// TestMajorityTruncates checks that truncation requires a majority of the voters and uses the
// lowest requested index.
func TestMajorityTruncates(t *testing.T) {
	voters := map[string]bool{"a": true, "b": true, "c": true, "d": true}
	asked := map[string]uint64{"gone": 1, "a": 7}
	for _, c := range []struct {
		who  string
		upTo uint64
		most bool
	}{{"b", 5, false}, {"c", 6, true}, {"d", 3, true}} {
		asked[c.who] = c.upTo
		count, upTo := agreed(voters, asked)
		if most := count > len(voters)/2; most != c.most || most && upTo != min(5, c.upTo) {
			t.Errorf("with %s: %d requests, up to %d", c.who, count, upTo)
		}
	}
}

func TestLists(t *testing.T) {
	good := options{id: "a,b", raft: ":1,:2", join: ":3,:4", hrecov: ":5,:6"}
	for list, app := range map[string]string{
		"": kvstore, "diskstorage": diskstorage, "diskstorage,kvstore": kvstore,
	} {
		o := good
		o.app = list
		groups, err := o.groups()
		if err != nil || groups[1] != (groupConfig{"b", ":2", ":4", ":6", app}) {
			t.Errorf("-app %q: %v, %v", list, groups, err)
		}
	}
	const same = "must run with the same number of unique IDs, raft and join addrs"
	for _, c := range []struct {
		change func(*options)
		want   string
	}{
		{func(o *options) { o.id = "" }, "Must set a logger ID"},
		{func(o *options) { o.id = "a,a" }, same},
		{func(o *options) { o.raft = ":1" }, same},
		{func(o *options) { o.join = ":3,:4,:5" }, same},
		{func(o *options) { o.hrecov = ":5" }, "expected an address for each of the 2 IDs"},
		{func(o *options) { o.app = "chat" }, "expected kvstore or diskstorage"},
		{func(o *options) { o.app = "kvstore,kvstore,kvstore" }, "each of the 2 IDs"},
	} {
		o := good
		c.change(&o)
		if _, err := o.groups(); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v, want %q", o, err, c.want)
		}
	}
}

// latest is a state machine that holds the last value and writes snapshots in kvstore's format.
type latest struct {
	index host.Index
	value string
}

func (s *latest) SetIndex(index host.Index) { s.index = index }

func (s *latest) Apply(data []byte) ([]byte, error) {
	c, err := command.Parse(data)
	s.value = c.Value
	return nil, err
}

func (s *latest) Snapshot(w io.Writer) error {
	b := command.Command{ID: uint64(s.index)}.AppendRecord(nil)
	_, err := w.Write(command.Command{Op: command.Set, Key: "k", Value: s.value}.AppendRecord(b))
	return err
}

func (s *latest) Restore(io.Reader) error { return nil }

// TestTwoClustersInOneLogger checks that one logger records two groups in separate files, starting
// from their snapshots, serves intervals, and truncates at a majority's request.
func TestTwoClustersInOneLogger(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	t.Chdir(t.TempDir())
	network := hosttest.NewNetwork()
	configure := func(c host.Config) host.Config {
		c.Logger = slog.New(slog.DiscardHandler)
		return network.Config(c.ID, c)
	}
	members, joins := make(map[string]*host.Member), make(map[string]string)
	for _, name := range []string{"a", "b"} {
		m, err := host.Open(configure(host.Config{
			ID: name, Bootstrap: true, State: host.InMemory(&latest{}),
		}))
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		members[name], joins[name] = m, takeJoins(t, m)
	}
	set := func(name, value string) command.Command {
		c := command.Command{Op: command.Set, Key: "k", Value: value}
		_, at, err := members[name].ProposeIndexed(ctx, c.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		c.ID = uint64(at)
		return c
	}
	want := map[string][]command.Command{"a": {set("a", "a1")}, "b": {set("b", "b1")}}

	var serving sync.Map
	var both sync.WaitGroup
	both.Add(2)
	ended := make(chan error, 1)
	logging, stop := context.WithCancel(ctx)
	go func() {
		ended <- run(logging, options{
			id: "loga,logb", raft: "loga:1,logb:1", join: joins["a"] + "," + joins["b"],
			hrecov: "127.0.0.1:0,localhost:0", logFolder: ".", export: true, logMiB: 64,
			configure: configure,
			serving:   func(id string, at net.Addr) { serving.Store(id, at.String()); both.Done() },
		})
	}()
	defer func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	both.Wait()
	for name, commands := range want {
		at, _ := serving.Load("log" + name)
		first := commands[0].ID
		ask(t, at.(string), fmt.Sprintf("x:1-%d-%d", first, first)) // wait until the logger has joined
		commands = append(commands, set(name, name+"2"), set(name, name+"3"))
		last := commands[2].ID
		var records []byte
		for _, c := range commands {
			records = c.AppendRecord(records)
		}
		ask(t, at.(string), fmt.Sprintf("x:1-%d-%d", first, last)) // wait until all commands are archived
		for request, answer := range map[string]string{
			fmt.Sprintf("x:1-%d-%d", first, last): fmt.Sprintf("%d\n%d\n3\n%s\nEOL\n", first, last,
				records),
			fmt.Sprintf("x:1-%d-%d-last", first, last): fmt.Sprintf("%d\n%d\n1\n%s\nEOL\n", first,
				last, commands[2].AppendRecord(nil)),
			"x:1-0":                      string(records),
			fmt.Sprintf("x:1-%d", last):  string(commands[2].AppendRecord(nil)),
			"hello":                      "ERROR: expected <address>",
			"nobody-truncate-1":          "ERROR: nobody: not a voting member of the group",
			"log" + name + "-truncate-1": "ERROR: log" + name + ": not a voting member of the group",
		} {
			got := ask(t, at.(string), request)
			if !strings.HasPrefix(got, answer) || len(got) != len(answer) && answer[0] != 'E' {
				t.Errorf("%s: %q, want %q", request, got, answer)
			}
		}
		file, err := os.ReadFile("log-file-log" + name + ".log")
		if string(file) != string(records) || err != nil {
			t.Errorf("the file of %s has %q, want %q, %v", name, file, records, err)
		}
		truncated := ask(t, at.(string), fmt.Sprintf("%s-truncate-%d", name, last))
		if want := fmt.Sprintf("OK: truncated up to %d\n", last); truncated != want ||
			ask(t, at.(string), "x:1-0") != "" {
			t.Errorf("%q, want %q and an empty log", truncated, want)
		}
	}
}

// takeJoins serves join requests for a single-member group and returns the address.
func takeJoins(t *testing.T, m *host.Member) (address string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			line, _ := bufio.NewReader(conn).ReadString('\n')
			if line == "" { // the logger stopped before it sent the request
				_ = conn.Close()
				continue
			}
			name := "log" + m.Name()
			if want := name + "-" + name + ":1-false\n"; line != want {
				t.Errorf("join request was %q, want %q", line, want)
			}
			answer := "OK\n"
			if err := m.AddLearner(t.Context(), name, hosttest.Address(name)); err != nil {
				answer = "ERROR: " + err.Error() + "\n"
			}
			_, _ = io.WriteString(conn, answer)
			_ = conn.Close()
		}
	}()
	return l.Addr().String()
}

func ask(t *testing.T, at, line string) string {
	t.Helper()
	conn, err := net.Dial("tcp", at)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, line+"\n"); err != nil {
		t.Fatal(err)
	}
	answer, err := io.ReadAll(conn)
	if err != nil {
		t.Fatal(err)
	}
	return string(answer)
}
