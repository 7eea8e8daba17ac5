package checkcmd

import (
	"bytes"
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"
	"google.golang.org/grpc/test/bufconn"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
)

// slowDisk is a file system whose nth sync takes take(n), and then fails if failed is set.
type slowDisk struct {
	vfs.FS
	syncs  int
	take   func(n int) time.Duration
	failed error
}

type slowFile struct {
	vfs.File
	disk *slowDisk
}

func (d *slowDisk) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.Create(name, c)
	return slowFile{f, d}, err
}

func (f slowFile) SyncData() error {
	f.disk.syncs++
	time.Sleep(f.disk.take(f.disk.syncs))
	if f.disk.failed != nil {
		return f.disk.failed
	}
	return f.File.SyncData()
}

func TestCheckDisk(t *testing.T) {
	const fast, slow = 2 * time.Millisecond, 40 * time.Millisecond
	for _, c := range []struct {
		name      string
		slowEvery int
		failed    error
		status    int
		want      string
	}{
		{"a good disk", 0, nil, 0, "PASS: p99 sync latency is 2ms (limit 10ms)"},
		{"one stall", 200, nil, 0, "PASS: "},
		{
			"a disk that stalls", 50, nil, cmdutil.ExitFailure,
			"FAIL: p99 sync latency is 40ms (limit 10ms): use a faster or dedicated disk",
		},
		{"a broken disk", 0, errors.New("no more"), cmdutil.ExitFailure, "no more"},
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := &slowDisk{FS: vfs.NewMem(), failed: c.failed, take: func(n int) time.Duration {
				if c.slowEvery > 0 && n%c.slowEvery == 0 {
					return slow
				}
				return fast
			}}
			if err := disk.MkdirAll("d", 0o700); err != nil {
				t.Fatal(err)
			}
			command := &checkDiskCommand{Disk: Disk{
				Writes: 200, WriteBytes: 100, Limit: 10 * time.Millisecond, FS: disk,
			}}
			r := runCommand(t, command.run, "d")
			if r.status != c.status || !strings.Contains(r.out+r.errOut, c.want) {
				t.Errorf("%s: want %q, got\n%v", c.name, c.want, r)
			}
			if names, err := disk.List("d"); err != nil || len(names) != 0 {
				t.Errorf("%s: files left behind: %v, %v", c.name, names, err)
			}
		})
	}
}

// fakeConn is a connection whose other end has closed it.
type fakeConn struct{ net.Conn }

func (fakeConn) Write([]byte) (int, error) { return 0, net.ErrClosed }

func (fakeConn) Close() error { return nil }

func TestCheckNetwork(t *testing.T) {
	latencies := map[string]time.Duration{"near:1": time.Millisecond,
		"far:1": 60 * time.Millisecond}
	for _, c := range []struct {
		addresses string
		status    int
		want      []string
	}{
		{
			"near:1", 0,
			[]string{"PASS: near:1: p99 round-trip time is 1ms (limit 50ms)"},
		},
		{
			"http://near:1, far:1", cmdutil.ExitFailure,
			[]string{
				"PASS: near:1",
				"FAIL: far:1: p99 round-trip time is 60ms (limit 50ms): start the members with " +
					"at least --heartbeat-interval=120 --election-timeout=1200",
			},
		},
		{
			"dropped:1", cmdutil.ExitFailure,
			[]string{"FAIL: dropped:1: 3 of 3 connections failed: context deadline exceeded"},
		},
		{
			"gone:1", cmdutil.ExitFailure,
			[]string{
				"FAIL: gone:1: 50 of 50 connections failed: connection refused: check that a " +
					"member or \"kvorum check network --listen gone:1\" is running on that host",
			},
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			command := &checkNetworkCommand{Network: Network{
				Count: 50, Limit: 50 * time.Millisecond,
				Dial: func(ctx context.Context, address string) (net.Conn, error) {
					if address == "dropped:1" {
						<-ctx.Done()
						return nil, ctx.Err()
					}
					latency, ok := latencies[address]
					if !ok {
						return nil, errors.New("dial tcp connection refused")
					}
					time.Sleep(latency)
					return fakeConn{}, nil
				},
			}}
			r := runCommand(t, command.run, c.addresses)
			if r.status != c.status {
				t.Errorf("%s: %v", c.addresses, r)
			}
			for _, text := range c.want {
				if !strings.Contains(r.out, text) {
					t.Errorf("%s: want %q, got\n%v", c.addresses, text, r)
				}
			}
		})
	}
}

// lossyConn loses large writes.
type lossyConn struct{ net.Conn }

func (c lossyConn) Write(p []byte) (int, error) {
	if len(p) > 1400 {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// TestCheckNetworkFindsLostPackets tests against the peer that --listen provides.
func TestCheckNetworkFindsLostPackets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		listener := bufconn.Listen(1 << 20)
		go func() { _ = Accept(t.Context(), listener) }()
		command := &checkNetworkCommand{Network: Network{
			Count: 1, Limit: time.Second,
			Dial: func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := listener.DialContext(ctx)
				if address == "lossy:1" {
					conn = lossyConn{conn}
				}
				return conn, err
			},
		}}
		r := runCommand(t, command.run, "good:1,lossy:1")
		if r.status != cmdutil.ExitFailure || !strings.Contains(r.out, "PASS: good:1") ||
			!strings.Contains(r.out, "FAIL: lossy:1: large packets are lost") ||
			strings.Contains(r.out, "clock") {
			t.Errorf("got %v", r)
		}
	})
}

// runCommand calls a command's run function directly, without flag parsing.
func runCommand(t *testing.T, do func(*cobra.Command, []string) error, args ...string) result {
	t.Helper()
	var out, errOut bytes.Buffer
	cmd := &cobra.Command{}
	cmd.SetContext(t.Context())
	cmd.SetOut(&out)
	cmd.SetErr(&errOut)
	status := cmdutil.Report(&errOut, do(cmd, args))
	return result{status, out.String(), errOut.String()}
}

// result is the outcome of a command.
type result struct {
	status      int
	out, errOut string
}
