package main

import (
	"flag"
	"fmt"
	"os"

	"github.com/kvorum/kvorum/examples/raftdemo/demo"
	"github.com/kvorum/kvorum/host"
)

const usage = `chat runs one member of a replicated chat room.

  go run ./examples/raftdemo/chat -id node0 -hjoin :13000
  go run ./examples/raftdemo/chat -id node1 -port :11001 -raft :12001 -join :13000
  go run ./examples/raftdemo/chatclient -config examples/raftdemo/client-config.toml

Flags:
`

func main() {
	var o demo.Options
	o.AddFlags(flag.CommandLine)
	flag.Usage = func() {
		fmt.Fprint(flag.CommandLine.Output(), usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	h := newHistory()
	if err := demo.Run(o, host.InMemory(h), h.serve); err != nil {
		fmt.Fprintln(os.Stderr, "chat:", err)
		os.Exit(1)
	}
}
