package stacks

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/lab/harness"
)

const (
	// goClientArg makes the test binary run as a client. See doc.go for the commands.
	goClientArg = "go-client"
	callTimeout = 20 * time.Second
	// snapshotWindow exceeds the snapshot, so that the socket blocks the server, not flow control.
	snapshotWindow = 1 << 30
)

func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[1] == goClientArg {
		if err := runGoClient(os.Args[2], os.Args[3]); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		return
	}
	m.Run()
}

// goClient uses etcd's Go client with its default settings.
type goClient struct {
	*clientv3.Client
	password string

	version  atomic.Int64 // of the last event
	watchErr atomic.Pointer[error]
}

func connect(endpoints, password string, options ...grpc.DialOption) (*clientv3.Client, error) {
	cfg := clientv3.Config{
		Endpoints: strings.Split(endpoints, ","), DialTimeout: callTimeout, Logger: zap.NewNop(),
		DialOptions: options,
	}
	if password != "" {
		cfg.Username, cfg.Password = "root", password
	}
	return clientv3.New(cfg)
}

func runGoClient(endpoints, password string) error {
	client, err := connect(endpoints, password)
	if err != nil {
		return err
	}
	c := &goClient{Client: client, password: password}
	go func() { c.watchErr.Store(new(c.runWatch())) }()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		command, argument, _ := strings.Cut(lines.Text(), " ")
		n, _ := strconv.Atoi(argument) // 0 for a command without one
		if err := c.execute(command, n); err != nil {
			fmt.Printf("%q\n", err)
		} else {
			fmt.Println("ok")
		}
	}
	return nil
}

func (c *goClient) runWatch() error {
	for resp := range c.Watch(context.Background(), "k", clientv3.WithRev(1)) {
		if err := resp.Err(); err != nil {
			return fmt.Errorf("the watch was canceled: %w", err)
		}
		for _, event := range resp.Events {
			last := c.version.Swap(event.Kv.Version)
			if event.Kv.Version != last+1 {
				return fmt.Errorf("version %d follows %d", event.Kv.Version, last)
			}
		}
	}
	return errors.New("the watch ended")
}

func (c *goClient) execute(command string, n int) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	switch command {
	case "put":
		if n > 0 {
			ctx = metadata.AppendToOutgoingContext(ctx, "filler", strings.Repeat("x", n))
		}
		_, err = c.Put(ctx, "k", "")
	case "get":
		_, err = c.Get(ctx, "k")
	case "watch":
		err = harness.DefaultPoll.UntilTrue(ctx, "the watch catches up", func() bool {
			return c.watchErr.Load() != nil || c.version.Load() >= int64(n)
		})
		if ended := c.watchErr.Load(); ended != nil {
			err = *ended
		}
	case "snapshot":
		err = c.pauseInSnapshot()
	}
	return err
}

func (c *goClient) pauseInSnapshot() error {
	source, err := connect(c.Endpoints()[0], c.password,
		grpc.WithStaticStreamWindowSize(snapshotWindow),
		grpc.WithStaticConnWindowSize(snapshotWindow))
	if err != nil {
		return err
	}
	defer source.Close()
	download, err := source.SnapshotWithVersion(context.Background())
	if err != nil {
		return err
	}
	fmt.Println("ok")
	if err := syscall.Kill(os.Getpid(), syscall.SIGSTOP); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, download.Snapshot)
	return err
}
