package host_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"strconv"

	"github.com/kvorum/kvorum/host"
)

// runningTotal is a replicated state machine. Each command is a number to add.
type runningTotal struct{ sum int }

// Apply runs on every member, so it must be deterministic.
func (r *runningTotal) Apply(command []byte) ([]byte, error) {
	n, err := strconv.Atoi(string(command))
	if err != nil {
		return nil, fmt.Errorf("%q is not a number", command)
	}
	r.sum += n
	return []byte(strconv.Itoa(r.sum)), nil
}

func (r *runningTotal) Snapshot(w io.Writer) error {
	_, err := fmt.Fprint(w, r.sum)
	return err
}

func (r *runningTotal) Restore(snapshot io.Reader) error {
	_, err := fmt.Fscan(snapshot, &r.sum)
	return err
}

// This example starts a group with one member, proposes two commands, and reads the state. Further
// members would set Config.Join to the first member's address instead of Config.Bootstrap.
func Example() {
	dir, err := os.MkdirTemp("", "total")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	total := &runningTotal{}
	member, err := host.Open(host.Config{
		ID:        "a",
		Address:   "127.0.0.1:0", // any free port; a group of several members needs fixed ones
		DataDir:   dir,
		Bootstrap: true,
		State:     host.InMemory(total),
		Logger:    slog.New(slog.DiscardHandler),
	})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Close()

	ctx := context.Background()
	if err := member.WaitReady(ctx); err != nil {
		log.Fatal(err)
	}
	for _, command := range []string{"40", "2"} {
		result, err := member.Propose(ctx, []byte(command))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("added %s: %s\n", command, result)
	}

	// Read is linearizable, and locks the state against changes while the function runs.
	if err := member.Read(ctx, func() { fmt.Println("total:", total.sum) }); err != nil {
		log.Fatal(err)
	}
	// Output:
	// added 40: 40
	// added 2: 42
	// total: 42
}
