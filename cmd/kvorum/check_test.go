package main

import (
	"context"
	"encoding/json"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cli/checkcmd"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

func TestCheckDiskForReal(t *testing.T) {
	dir := t.TempDir()
	r := runLine(t, "", "check", "disk", dir, "--writes", "20", "--limit", "1h", "-o", "json")
	var report checkcmd.DiskReport
	if err := json.Unmarshal([]byte(r.out), &report); err != nil || r.status != 0 || !report.OK ||
		report.Syncs.Count != 20 || report.SyncsPerSecond <= 0 {
		t.Errorf("%v\n%v", err, r)
	}
	if entries, _ := os.ReadDir(dir); len(entries) != 0 {
		t.Errorf("files left behind: %v", entries)
	}
	for _, c := range [][]string{
		{"check", "disk"},
		{"check", "disk", dir + "/nothing"},
		{"check", "disk", dir, "--writes", "0"},
		{"check", "disk", dir, "--bytes", "2000000"},
		{"check", "disk", dir, "--limit", "0"},
	} {
		if r := runLine(t, "", c...); r.status != exitUsage {
			t.Errorf("%q: %v", c, r)
		}
	}
}

// TestCheckNetworkForReal measures the latency to a real check network --listen.
func TestCheckNetworkForReal(t *testing.T) {
	testrun.RequireE2E(t)
	address := freeAddress(t)
	ctx, stop := context.WithCancel(t.Context())
	out := newLineBuffer()
	var listening sync.WaitGroup
	listening.Go(func() {
		if status := run(ctx, []string{"check", "network", "--listen", address},
			strings.NewReader(""), out, out); status != 0 {
			t.Errorf("check network --listen exited with status %d", status)
		}
	})
	<-out.first
	r := runLine(t, "", "check", "network", address, "--count", "3", "--limit", "1h", "-o", "json")
	var report checkcmd.NetworkReport
	if err := json.Unmarshal([]byte(r.out), &report); err != nil || r.status != 0 || !report.OK ||
		report.Addresses[0].RoundTrips.Count != 3 {
		t.Errorf("%v\n%v", err, r)
	}
	stop()
	listening.Wait()
	for _, c := range [][]string{
		{"check", "network"},
		{"check", "network", "here"},
		{"check", "network", ","},
		{"check", "network", address, "--count", "0"},
		{"check", "network", address, "--limit", "-1s"},
		{"check", "network", address, "--listen", address},
		{"check", "network", "--listen", "nowhere.invalid:1"},
	} {
		if r := runLine(t, "", c...); r.status != exitUsage {
			t.Errorf("%q: %v", c, r)
		}
	}
}

func TestCheckPerfUsageErrors(t *testing.T) {
	f := startFake(t)
	runLine(t, "", "put", "/kvorum-check-perf/x", "y", "--endpoints", f.url)
	for want, args := range map[string][]string{
		"invalid --load huge: expected s, m, l or xl":    {"--load", "huge"},
		"--prefix is empty":                              {"--prefix", ""},
		`with "kvorum del --prefix /kvorum-check-perf/"`: {"--load", "small"},
	} {
		r := runLine(t, "", append([]string{"check", "perf", "--endpoints", f.url}, args...)...)
		if r.status != exitUsage || !strings.Contains(r.errOut, want) {
			t.Errorf("%q: want %q, got\n%v", args, want, r)
		}
	}
}

// TestCheckPerfCleansUp checks that the cleanup deletes the test keys, even if the workload did not
// run to completion.
func TestCheckPerfCleansUp(t *testing.T) {
	f := startFake(t)
	runLine(t, "", "put", "mine/x", "y", "--endpoints", f.url)
	keys := checkcmd.Keys{Prefix: "mine/", Compact: true, Defrag: true}
	conn, err := client.Open(client.Config{Endpoints: []string{f.url}})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := keys.CleanUp(conn); err != nil {
		t.Fatal(err)
	}
	if r := runLine(t, "", "get", "--prefix", "mine/", "--endpoints",
		f.url); strings.Contains(r.out, "mine") {
		t.Errorf("the test keys were not deleted: %v", r)
	}
}
