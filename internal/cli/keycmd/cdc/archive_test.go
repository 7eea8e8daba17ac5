package cdc

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/replica/archive"
	archiveat "github.com/kvorum/kvorum/replica/archive/place"
)

// OpenArchive is backfill.Open, whose package imports this one; see backfill_test.go.
var OpenArchive func(location, keyFile string) (Archive, error)

// baseWritten is a log handler that signals when the archive has a base snapshot.
type baseWritten struct {
	slog.Handler
	found chan struct{}
}

func (b baseWritten) Enabled(context.Context, slog.Level) bool { return true }

func (b baseWritten) Handle(_ context.Context, r slog.Record) error {
	if r.Message == "wrote a base snapshot to the archive" {
		b.found <- struct{}{}
	}
	return nil
}

// startArchived returns a cluster that archives all changes from the start, and the location of its
// archive.
func startArchived(t *testing.T) (*cluster, string) {
	t.Helper()
	location := t.TempDir()
	c, _ := startMember(t, t.TempDir(), location)
	return c, location
}

// startMember returns a single-member cluster with its data in dir. If location is not empty, the
// member archives all changes from now on.
func startMember(t *testing.T, dir, location string) (c *cluster, stop func()) {
	t.Helper()
	return startEncrypted(t, dir, location, "")
}

// startEncrypted is startMember with a key file for the archive; "" for none.
func startEncrypted(t *testing.T, dir, location, keyFile string) (c *cluster, stop func()) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	log := baseWritten{slog.DiscardHandler, make(chan struct{}, 10)}
	config := member.Config{
		Name: member.DefaultName, DataDir: dir,
		Tuning: member.Tuning{TickInterval: 10 * time.Millisecond, ArchiveTryInterval: -1},
	}
	if location != "" {
		to, err := archiveat.Open(location, keyFile, false)
		if err != nil {
			t.Fatal(err)
		}
		config.Archive = &archive.Config{
			Store: to, Interval: 10 * time.Millisecond, Logger: slog.New(log),
		}
	}
	member, err := node.Open(t.Context(), node.Config{
		Server: config, ClientListeners: []net.Listener{l},
	})
	if err != nil {
		t.Fatal(err)
	}
	stop = sync.OnceFunc(func() { _ = member.Close() })
	t.Cleanup(stop)
	if location != "" {
		<-log.found
	}
	conn, err := client.Open(client.Config{Endpoints: []string{l.Addr().String()}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return &cluster{t: t, client: conn}, stop
}

// awaitArchived waits until an archive contains a revision, so that the feed does not give up on it
// and send the full state.
func awaitArchived(t *testing.T, location string, revision int64) {
	t.Helper()
	from, err := archive.OpenDirectory(location, false)
	if err != nil {
		t.Fatal(err)
	}
	poll := time.NewTicker(10 * time.Millisecond)
	defer poll.Stop()
	for ; ; <-poll.C {
		c, err := archive.Load(t.Context(), from)
		if err != nil {
			t.Fatal(err)
		}
		if last := c.Last(); last != nil && int64(last.Until.Label) >= revision {
			return
		}
	}
}

// TestCompactedChangesFromArchive checks that compacted changes are delivered from the archive as
// if they had not been compacted, followed by later changes.
func TestCompactedChangesFromArchive(t *testing.T) {
	c, location := startArchived(t)
	c.put("a", "a", "other")
	c.compact(4)
	c.txn(deleteOp("a"), putOp("b", "1", 0))
	c.compact(c.put("b"))
	want := []string{
		`{"type":"put","revision":2,"last":true,"key":"a","value":"a"}`,
		`{"type":"put","revision":3,"last":true,"key":"a","value":"a","old_value":"a"}`,
		`{"type":"put","revision":4,"last":true,"key":"other","value":"other"}`,
		`{"type":"delete","revision":5,"key":"a","old_value":"a"}`,
		`{"type":"put","revision":5,"last":true,"key":"b","value":"1"}`,
		`{"type":"put","revision":6,"last":true,"key":"b","value":"b","old_value":"1"}`,
		lineOf("7", "c"),
	}
	awaitArchived(t, location, 6)
	r := c.run(Flags{To: Stdout, From: 1, Archive: location})
	r.until("reading them from the archive")
	r.expect(want[:6]...)
	c.put("c")
	r.expect(want[6])
	r.end()
	c.compact(7)
	awaitArchived(t, location, 7)
	r = c.run(Flags{To: Stdout, From: 3, Archive: location, Prefix: "b"})
	r.expect(`{"type":"put","revision":5,"last":true,"key":"b","value":"1"}`, want[5])
	r.end()

	// A temporarily unreadable archive is retried.
	claim, aside := filepath.Join(location, "run-00000001", "claim"), filepath.Join(t.TempDir(), "x")
	must(t, os.Link(claim, aside))
	must(t, os.Symlink(filepath.Base(claim), aside+"-loop"))
	must(t, os.Rename(aside+"-loop", claim)) // a symlink loop
	r = c.run(Flags{To: Stdout, From: 1, Archive: location})
	r.until("retrying in 500ms")
	r.until("retrying in 1s")
	must(t, os.Rename(aside, claim))
	r.expect(want...)
	r.end()

	// Errors that require user action end the feed.
	key, err := age.GenerateX25519Identity()
	must(t, err)
	file := filepath.Join(t.TempDir(), "key")
	must(t, os.WriteFile(file, []byte(key.String()), 0o600))
	encrypted := t.TempDir()
	other, _ := startEncrypted(t, t.TempDir(), encrypted, file)
	r = other.run(Flags{To: Stdout, From: 1, Archive: encrypted})
	if err := <-r.ended; !errors.Is(err, archive.ErrKey) {
		t.Errorf("without the key: %v", err)
	}
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	r = c.run(Flags{To: Stdout, From: 1, Archive: location})
	if err := <-r.ended; err == nil || !strings.Contains(err.Error(), "set TMPDIR") {
		t.Errorf("without a temporary directory: %v", err)
	}
	t.Setenv("TMPDIR", "")

	corruptLogs(t, location)
	r = c.run(Flags{To: Stdout, From: 1, Archive: location})
	r.until("corrupt")
	r.until("sending the full state instead")
	r.expect(`{"type":"state","revision":7,"reason":"compacted"}`)
	r.end()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// corruptLogs flips a bit in each log object of an archive.
func corruptLogs(t *testing.T, location string) {
	t.Helper()
	logs, err := filepath.Glob(filepath.Join(location, "run-*", "log-*"))
	if err != nil || len(logs) == 0 {
		t.Fatal(logs, err)
	}
	for _, path := range logs {
		b, err := os.ReadFile(path)
		must(t, err)
		b[len(b)/2] ^= 1
		must(t, os.WriteFile(path, b, 0o600))
	}
}

// TestArchiveThatStartsLater checks that changes from before the archive's start are replaced by
// its first full state, followed by all later changes.
func TestArchiveThatStartsLater(t *testing.T) {
	data, location := t.TempDir(), t.TempDir()
	c, stop := startMember(t, data, "")
	c.put("a", "b")
	stop()
	c, _ = startMember(t, data, location)
	c.put("c")
	c.compact(c.put("a"))
	awaitArchived(t, location, 5)
	r := c.run(Flags{To: Stdout, From: 1, Archive: location})
	r.until("the archive starts at revision 3; sending the full state at that revision")
	r.expect(
		`{"type":"state","revision":3,"reason":"compacted"}`,
		`{"type":"key","revision":3,"key":"a","value":"a"}`,
		`{"type":"key","revision":3,"key":"b","value":"b"}`,
		`{"type":"state_end","revision":3,"keys":2}`,
		lineOf("4", "c"),
		`{"type":"put","revision":5,"last":true,"key":"a","value":"a","old_value":"a"}`,
	)
	r.end()
}
