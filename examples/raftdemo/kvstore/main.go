package main

import (
	"flag"
	"fmt"
	"os"

	"github.com/kvorum/kvorum/examples/raftdemo/demo"
	"github.com/kvorum/kvorum/host"
)

const usage = `kvstore runs one member of a replicated key-value store.

  go run ./examples/raftdemo/kvstore -id node0 -hjoin :13000
  go run ./examples/raftdemo/kvstore -id node1 -port :11001 -raft :12001 -join :13000
  go run ./examples/raftdemo/client -config examples/raftdemo/client-config.toml

Clients send get-KEY, set-KEY-VALUE or delete-KEY, each on a line.

Flags:
`

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "kvstore:", err)
		os.Exit(1)
	}
}

func run() error {
	var o demo.Options
	o.AddFlags(flag.CommandLine)
	o.AddLogFlags(flag.CommandLine)
	logReads := flag.Bool("logreads", false,
		"replicate get commands, as raft-demo does, so that they appear in command logs")
	flag.StringVar(&o.HRecov, "hrecov", "",
		"listen address that serves the -logfolder command log to \"recovery\"; commands that "+
			"this member received in a snapshot are not included")
	flag.StringVar(&o.Loggers, "loggers", "",
		"comma-separated -hrecov addresses of loggers, to which this member reports the commands "+
			"it no longer needs")
	flag.Usage = func() {
		fmt.Fprint(flag.CommandLine.Output(), usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	log, err := o.OpenLog()
	if err != nil {
		return err
	}
	s := newStore(log)
	o.Covered = s.covered.Load
	if log != nil {
		defer log.Close()
	}
	return demo.Run(o, host.InMemory(s), demo.Handler(s, *logReads))
}
