package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/examples/raftdemo/demo"
	"github.com/kvorum/kvorum/examples/raftdemo/journey"
	"github.com/kvorum/kvorum/host"
)

const usage = `Usage: webkvstore [options] <raft-data-path>

  go run ./examples/raftdemo/webkvstore -id node0 data
  go run ./examples/raftdemo/webkvstore -id node1 -haddr :11001 -raddr :12001 -join :11000 data
  curl -XPOST localhost:11000/key -d '{"foo": "bar"}'
  curl localhost:11001/key/foo

Options:
`

type options struct {
	id, http, raft, join, dir, logFolder string
	inMemory                             bool
}

func main() {
	var o options
	flag.StringVar(&o.id, "id", "", "name of this member (default: the -raddr address)")
	flag.StringVar(&o.http, "haddr", ":11000", "HTTP listen address")
	flag.StringVar(&o.raft, "raddr", ":12000", "listen address for peers")
	flag.StringVar(&o.join, "join", "", "-haddr address of an existing member to join")
	flag.BoolVar(&o.inMemory, "inmem", false,
		"store data only in memory; after a restart, the member must rejoin with a new -id")
	flag.StringVar(&o.logFolder, "logfolder", "",
		"directory for a log of the applied commands, log-filePID.txt")
	flag.Usage = func() {
		fmt.Fprint(flag.CommandLine.Output(), usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	if o.dir = flag.Arg(0); o.dir == "" {
		fmt.Fprintln(os.Stderr, "No Raft storage directory specified: pass one as the last "+
			"argument, as in webkvstore -id node0 /tmp/webkvstore")
		os.Exit(1)
	}
	if err := run(o); err != nil {
		fmt.Fprintln(os.Stderr, "webkvstore:", err)
		os.Exit(1)
	}
}

func run(o options) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	s := newStore()
	if o.logFolder != "" {
		name := fmt.Sprintf("log-file%d.txt", os.Getpid())
		log, err := journey.Open(filepath.Join(o.logFolder, name), journey.Config{
			Class: journey.Stamped, Batch: journey.DefaultBatch, Now: time.Now,
			Failed: func(err error) { slog.Error("failed to write the command log", "error", err) },
		})
		if err != nil {
			return err
		}
		defer log.Close()
		s.log = log
	}
	l, err := net.Listen("tcp", o.http)
	if err != nil {
		return fmt.Errorf("-haddr: %w", err)
	}
	cfg := host.Config{
		ID: o.id, Address: local(o.raft), Listen: o.raft, DataDir: o.dir, Bootstrap: o.join == "",
		State: host.InMemory(s),
	}
	cfg.ID = cmp.Or(cfg.ID, cfg.Address)
	if o.inMemory {
		cfg.FS = vfs.NewMem()
	} else if err := demo.ClaimData(o.dir, cfg.ID); err != nil {
		return errors.Join(err, l.Close())
	}
	m, err := demo.Open(cfg, "the last argument")
	if err != nil {
		return errors.Join(err, l.Close())
	}
	if o.join != "" {
		go runJoin(ctx, m, local(o.join), joinRequest{Addr: o.raft, ID: cfg.ID})
	}
	server := &http.Server{Handler: newHandler(m, s), ReadHeaderTimeout: 10 * time.Second}
	go func() {
		select {
		case <-ctx.Done():
		case <-m.Done():
		}
		_ = server.Close()
	}()
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return errors.Join(err, m.Close())
	}
	return m.Close()
}

// local adds the loopback host to an address that has none.
func local(address string) string {
	if strings.HasPrefix(address, ":") {
		return "127.0.0.1" + address
	}
	return address
}
