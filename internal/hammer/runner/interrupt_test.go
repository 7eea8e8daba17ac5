package runner

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum"
	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/hammer/workload"
)

// TestErrorKeepsEarlierRuns runs a sweep whose second run uses values that are too large for the
// member.
func TestErrorKeepsEarlierRuns(t *testing.T) {
	t.Parallel()
	page := filepath.Join(t.TempDir(), "report.html")
	args := []string{
		"--endpoints", newMember(t, "a"), "--clients", "2", "--total", "40", "--keys", "10",
		"--warm-up", "0", "--report", page, "-o", "json", "--value-size",
	}
	out, err := try(t, append(args, "256,2MiB,256")...)
	var res Result
	if decoded := json.Unmarshal([]byte(out), &res); decoded != nil {
		t.Fatalf("%v, %v: %s", err, decoded, out)
	}
	if !errors.Is(err, errInterrupted) || len(res.Runs) != 1 || !res.Interrupted ||
		!strings.HasPrefix(res.InterruptedBy, "run 2 of 3: failed to write the initial keys") {
		t.Errorf("%v: %s", err, out)
	}
	before, err := os.ReadFile(page)
	if err != nil || !bytes.Contains(before, []byte("run 2 of 3: ")) {
		t.Errorf("the report lacks the error: %v", err)
	}
	if _, err := try(t, append(args, "2MiB")...); err == nil {
		t.Error("a benchmark without any result returned no error")
	}
	if after, err := os.ReadFile(page); err != nil || !bytes.Equal(before, after) {
		t.Errorf("a benchmark without a result changed the report: %v", err)
	}
	if all, err := os.ReadDir(filepath.Dir(page)); err != nil || len(all) != 1 {
		t.Errorf("files left next to the report: %v, %v", all, err)
	}
}

// TestErrorKeepsPartialComparison compares two systems, of which B rejects the value size.
func TestErrorKeepsPartialComparison(t *testing.T) {
	t.Parallel()
	a, b := newMember(t, "a"), newMemberOf(t, kvorum.Config{MaxRequestBytes: 100_000})
	f := &CompareFlags{}
	var out bytes.Buffer
	cmd := &cobra.Command{Use: "compare", SilenceErrors: true, SilenceUsage: true}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return f.Run(cmd.Context(), "version", args, &out, io.Discard)
	}
	f.Add(cmd)
	cmd.SetArgs([]string{
		a, b, "--total", "10", "--keys", "10", "--clients", "2", "--warm-up", "0", "-o", "json",
		"--value-size", "200kB", "--timeout", "1m",
	})
	err := cmd.ExecuteContext(t.Context())
	var res Result
	if decoded := json.Unmarshal(out.Bytes(), &res); decoded != nil {
		t.Fatalf("%v, %v: %s", err, decoded, out.String())
	}
	if !errors.Is(err, errInterrupted) || len(res.Runs) != 1 || res.Comparison.Ratios == nil ||
		!strings.HasPrefix(res.InterruptedBy, "run 2 of 6, B: ") {
		t.Errorf("%v: %s", err, out.String())
	}
}

// storeBehindProxy returns a workload whose nth connection is dropped unless accept(n) is true.
func storeBehindProxy(t *testing.T, keys int, accept func(n int) bool) *workload.Store {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	member := newMember(t, "a")
	go func() {
		for n := 0; ; n++ {
			outside, err := listener.Accept()
			if err != nil {
				return
			}
			inside, err := net.Dial("tcp", member)
			if err != nil || !accept(n) {
				_ = outside.Close()
				continue
			}
			go func() { _, _ = io.Copy(inside, outside); _ = inside.Close() }()
			go func() { _, _ = io.Copy(outside, inside); _ = outside.Close() }()
		}
	}()
	conn, err := client.Open(client.Config{Endpoints: []string{listener.Addr().String()}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	store := workload.New(workload.Config{
		Keys: keys, ValueMin: 16, ValueMax: 16, Prefix: "hammer/1/",
		Mix: map[string]int{workload.Get: 1}, Distribution: workload.Uniform, RangeKeys: 1,
	}, []*client.Client{conn}, 1)
	t.Cleanup(store.Close)
	return store
}

// TestFillRetries checks that the initial keys are written again after a lost connection.
func TestFillRetries(t *testing.T) {
	store := storeBehindProxy(t, 2, func(n int) bool { return n > 0 })
	done := 0
	if err := store.Fill(t.Context(), func(n int) { done = n }); err != nil || done != 2 {
		t.Errorf("%d keys were written: %v", done, err)
	}
}

// An abandoned write could be applied after the cleanup, and would be reported as unknown.
func TestInterruptedFillCompletesItsWrite(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	store := storeBehindProxy(t, 200, func(int) bool {
		interrupt()
		return true
	})
	done := 0
	err := store.Fill(ctx, func(n int) { done = n })
	if done != 100 || !strings.HasPrefix(fmt.Sprint(err), "interrupted") {
		t.Errorf("%d keys were written: %v", done, err)
	}
}
