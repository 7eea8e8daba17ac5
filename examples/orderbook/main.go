package main

import (
	"flag"
	"fmt"
	"os"

	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/examples/orderbook/orderbookpb"
	"github.com/kvorum/kvorum/host"
)

const usage = `orderbook runs one member of a replicated matching engine.

  go run ./examples/orderbook --raft_id a --address localhost:50051 --raft_bootstrap
  go run ./examples/orderbook --raft_id b --address localhost:50052 --join localhost:50051
  go run ./examples/orderbook/load

Flags:
`

func main() {
	cfg := config(newEngine())
	cfg.AddFlags(flag.CommandLine)
	flag.Usage = func() {
		fmt.Fprint(flag.CommandLine.Output(), usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	if err := host.Run(cfg); err != nil {
		fmt.Fprintln(os.Stderr, "orderbook:", err)
		os.Exit(1)
	}
}

// config returns a host configuration that replicates e and serves it over gRPC.
func config(e *engine) host.Config {
	return host.Config{
		State: host.InMemory(e),
		Services: func(m *host.Member, r grpc.ServiceRegistrar) {
			orderbookpb.RegisterOrderBookServer(r, &service{member: m, engine: e})
		},
	}
}
