package cdc

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// TestReaderExits checks that a change is sent again if the reader has exited after
// reading it, and that the feed exits with its reader.
func TestReaderExits(t *testing.T) {
	c, fifo := startCluster(t), filepath.Join(t.TempDir(), "fifo")
	must(t, syscall.Mkfifo(fifo, 0o600))
	c.put("a", "b", "c")
	for _, to := range []string{Stdout, fifo} {
		flags := Flags{To: to, Name: to, From: 1, Batch: 1, Progress: time.Hour}
		r, w, err := os.Pipe()
		must(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		exited := make(chan error)
		go func() { exited <- flags.Run(ctx, c.client, requestMax, w, io.Discard) }()
		if to == fifo {
			must(t, r.Close())
			r, err = os.Open(fifo)
			must(t, err)
		}
		for lines := bufio.NewScanner(r); lines.Scan() && !strings.Contains(lines.Text(), `"b"`); {
		}
		must(t, r.Close())
		if err := <-exited; !errors.Is(err, errReaderExited) {
			t.Fatalf("--to %s: %v", to, err)
		}
		cancel()
		must(t, w.Close())
		again := c.run(Flags{To: Stdout, Name: to})
		again.expect(lineOf("3", "b"))
		again.end()
	}
}

// TestStopBehindAStalledPipe checks that the feed stops although its write blocks, leaves only
// whole lines in the pipe, and resumes with the change that it had not delivered.
func TestStopBehindAStalledPipe(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	c.put("a")
	large := new(pb.TxnRequest) // its lines exceed the capacity of a pipe
	for i := range 100 {
		put := &pb.PutRequest{Key: fmt.Append(nil, "k", i), Value: bytes.Repeat([]byte("v"), 1500)}
		large.Success = append(large.Success,
			&pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
	}
	_, err := c.client.Txn(t.Context(), large)
	must(t, err)

	r, w, err := os.Pipe()
	must(t, err)
	defer r.Close()
	flags := Flags{To: Stdout, Name: "feed", From: 1, Batch: 1, Progress: time.Hour}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	exited := make(chan error)
	go func() { exited <- flags.Run(ctx, c.client, requestMax, w, io.Discard) }()
	out := bufio.NewReader(r)
	for line := ""; !strings.Contains(line, `"k0"`); {
		line, err = out.ReadString('\n')
		must(t, err)
	}
	stop()
	must(t, <-exited)
	must(t, w.Close())
	rest, err := io.ReadAll(out)
	must(t, err)
	if !bytes.HasSuffix(rest, []byte("}\n")) || bytes.Contains(rest, []byte(`"k99"`)) {
		t.Errorf("the pipe ends with %q", rest[max(len(rest)-20, 0):])
	}

	again := c.run(Flags{To: Stdout, Name: "feed"})
	for !strings.Contains(again.next(), `"k0"`) { // "a" is unconfirmed, and may come first
	}
	again.end()
}
