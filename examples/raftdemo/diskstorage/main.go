package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"

	"github.com/kvorum/kvorum/examples/raftdemo/demo"
)

const usage = `diskstorage runs one member of a replicated on-disk store.

  go run ./examples/raftdemo/diskstorage -id node0 -hjoin :13000
  go run ./examples/raftdemo/diskstorage -id node1 -port :11001 -raft :12001 -join :13000
  go run ./examples/raftdemo/client -config examples/raftdemo/client-config.toml

Clients send get-NUMBER, set-NUMBER-VALUE or delete-NUMBER, each on a line.

Flags:
`

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "diskstorage:", err)
		os.Exit(1)
	}
}

func run() error {
	var o demo.Options
	o.AddFlags(flag.CommandLine)
	o.AddLogFlags(flag.CommandLine)
	logReads := flag.Bool("logreads", false,
		"replicate get commands, as raft-demo does, so that they appear in command logs")
	size := flag.Int("size", 1024, "record size in bytes; must be the same on all members")
	path := flag.String("file", "", "file that mirrors the records, each at its key times -size "+
		"(default ID-store.txt in -dir)")
	flag.Usage = func() {
		fmt.Fprint(flag.CommandLine.Output(), usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	if *size < 1 || *size > maxRecordBytes {
		return fmt.Errorf("-size: must be between 1 and %d", maxRecordBytes)
	}
	log, err := o.OpenLog()
	if err != nil {
		return err
	}
	if log != nil {
		defer log.Close()
	}
	if *path == "" && o.ID != "" {
		*path = filepath.Join(o.Dir, o.ID+"-store.txt")
	}
	s := newStorage(*size, log)
	ctx, stop := context.WithCancel(context.Background())
	copied := make(chan struct{})
	go func() {
		defer close(copied)
		s.mirror.run(ctx, *path)
	}()
	defer func() { stop(); <-copied }()
	return demo.Run(o, s.disk, demo.Handler(s, *logReads))
}
