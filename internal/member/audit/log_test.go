package audit

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
	"unicode"
)

type record struct {
	Seq     uint64
	Type    Type
	Details struct{ Dropped string }
	Keys    []struct {
		Key    string
		Base64 []byte `json:"key_base64"`
		Bytes  int    `json:"key_bytes"`
	}
}

func parse(t *testing.T, data []byte) (all []record) {
	t.Helper()
	for line := range bytes.Lines(data) {
		var r record
		if err := json.Unmarshal(line, &r); err != nil {
			t.Fatalf("%.200q: %v", line, err)
		}
		all = append(all, r)
	}
	return all
}

var discard = slog.New(slog.DiscardHandler)

// FuzzEvent checks that any text yields one printable JSON line from which the key can be decoded.
func FuzzEvent(f *testing.F) {
	for _, seed := range []string{
		"a", "\"}\n{\\", "\x1b[2J\u009b\u202e\x7f\U000e0001", "\xff\x00", strings.Repeat("€", 999),
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		e := Event{Type: Write, User: text, Error: text, Details: []Detail{{"role", text}}}
		for range MaxKeys + 1 {
			e.AddKey(Key{Operation: "Put", Key: []byte(text)})
		}
		line := e.appendBody(appendHead(nil, time.Now(), 1, text))
		unprintable := func(r rune) bool { return !unicode.IsPrint(r) }
		if bytes.ContainsFunc(line[:len(line)-1], unprintable) {
			t.Fatalf("not printable: %q", line)
		}
		keys := parse(t, line)[0].Keys
		k := keys[0]
		got := k.Key + string(k.Base64)
		truncated := k.Bytes == len(text) && len(got) <= maxTextBytes &&
			strings.HasPrefix(text, got)
		if got != text && !truncated || len(keys) != MaxKeys || e.OmittedKeys != 1 {
			t.Errorf("%d keys, the first is %+v", len(keys), k)
		}
	})
}

// slowStream is a stream that can be full or stalled.
type slowStream struct {
	mu      sync.Mutex
	data    []byte
	full    bool
	stalled chan struct{}
}

func (d *slowStream) Write(b []byte) (int, error) {
	<-d.stalled
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.full {
		n := min(len(b), 7) // a partial write
		d.data = append(d.data, b[:n]...)
		return n, syscall.ENOSPC
	}
	d.data = append(d.data, b...)
	return len(b), nil
}

// TestFailureLeavesNoSilentGap overflows the buffer while the disk is full or stalled. Afterward,
// every event must be either in the log or counted by a gap record.
func TestFailureLeavesNoSilentGap(t *testing.T) {
	for _, full := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			d := &slowStream{full: full, stalled: make(chan struct{})}
			if full {
				close(d.stalled)
			}
			l, _ := Open(Config{Stream: d, Reject: true}, "m", discard)
			time.Sleep(stallTime)
			if err := l.Check(); !errors.Is(err, ErrUnavailable) || !l.Stats().Failing {
				t.Errorf("while failing: %v, %+v", err, l.Stats())
			}
			e := &Event{Type: Write}
			for range 64 {
				e.AddKey(Key{Key: bytes.Repeat([]byte{0xff}, maxTextBytes)})
			}
			const events = 120
			for range events {
				l.Record(e)
			}
			stats := l.Stats()
			if stats.Dropped == 0 || stats.BufferedBytes > maxBufferBytes+keptBufferBytes {
				t.Errorf("%+v", stats)
			}
			d.mu.Lock()
			d.full = false
			d.mu.Unlock()
			if !full {
				close(d.stalled)
			}
			time.Sleep(time.Second)
			if err := l.Check(); err != nil {
				t.Errorf("after recovery: %v", err)
			}
			l.Record(&Event{Type: Admin})
			l.Close()
			all, next := parse(t, d.data), uint64(1)
			for _, r := range all {
				dropped, _ := strconv.ParseUint(r.Details.Dropped, 10, 64)
				if next += dropped; r.Seq != next {
					t.Fatalf("record %d follows %d", r.Seq, next-1)
				}
				next++
			}
			n := len(all)
			got := fmt.Sprint([]Type{all[0].Type, all[n-3].Type, all[n-2].Type, all[n-1].Type},
				n-4+int(stats.Dropped))
			if got != fmt.Sprint("[start gap admin stop] ", events) {
				t.Errorf("full=%t: %s", full, got)
			}
		})
	}
}

func TestCloseReportsLostRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		d := &slowStream{stalled: make(chan struct{})}
		l, _ := Open(Config{Stream: d}, "m", slog.New(slog.NewTextHandler(&out, nil)))
		time.Sleep(stallTime)
		if err := l.Check(); err != nil {
			t.Errorf("requests must continue by default: %v", err)
		}
		if l.Close(); !strings.Contains(out.String(), "lost-records=2") {
			t.Errorf("server log: %s", &out)
		}
		close(d.stalled)
	})
}

func TestRotation(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	f := &file{path: path, maxBytes: 4, maxFiles: 2}
	defer f.close()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	write := func(lines, want string) {
		t.Helper()
		_, err := f.write([]byte(lines))
		check(err)
		var got []string
		for _, suffix := range []string{"", ".1", ".2", ".3"} {
			data, _ := os.ReadFile(path + suffix) // empty if it does not exist
			got = append(got, strings.ReplaceAll(string(data), "\n", ";"))
		}
		if got := strings.Join(got, "|"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	check(os.WriteFile(path, []byte("t"), 0o600)) // a line torn by a crash
	write("a\n", "t;a;|||")
	write("b\nc\nd\n", "d;|b;c;|t;a;|")
	write("too long\n", "too long;|d;|b;c;|")
	f.maxBytes = 0
	check(os.Truncate(path, 0)) // logrotate's copytruncate
	write("e\n", "e;|d;|b;c;|")
	if runtime.GOOS != "windows" { // which cannot rename an open file
		check(os.Rename(path, path+".3")) // logrotate's default
		write("f\n", "f;|d;|b;c;|e;")
	}
}

func TestRecordsRead(t *testing.T) {
	l := &Log{cfg: Config{ReadPrefixes: []string{"m/"}}}
	for keys, want := range map[[2]string]bool{
		{"m/1", ""}: true, {"m", ""}: false, {"a", "m/"}: false, {"a", "m/1"}: true,
		{"a", "z"}: true, {"\x00", "\x00"}: true, {"m0", "\x00"}: false, {"m0", "z"}: false,
	} {
		if got := l.RecordsRead([]byte(keys[0]), []byte(keys[1])); got != want {
			t.Errorf("%q: got %t", keys, got)
		}
	}
}
