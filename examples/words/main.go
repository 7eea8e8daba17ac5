package main

import (
	"context"
	"flag"
	"fmt"
	"os"

	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/examples/words/wordspb"
	"github.com/kvorum/kvorum/host"
)

const usage = `words runs one member of a cluster that stores the three longest words.

  go run ./examples/words --raft_bootstrap --raft_id=nodeA --address=localhost:50051
  go run ./examples/words --raft_id=nodeB --address=localhost:50052
  kvorum raftadmin localhost:50051 add_voter nodeB localhost:50052 0
  go run ./examples/words/hammer

Flags:
`

func main() {
	cfg := config(&longest{})
	cfg.AddFlags(flag.CommandLine)
	flag.Usage = func() {
		fmt.Fprint(flag.CommandLine.Output(), usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	if cfg.TLS.TrustedCAFile == "" {
		cfg.Authorize = permitAll
	}
	if err := host.Run(cfg); err != nil {
		fmt.Fprintln(os.Stderr, "words:", err)
		os.Exit(1)
	}
}

// config returns a host configuration that replicates l and serves it over gRPC. Clients of
// raft-grpc-example find the leader by health-checking the service "Example".
func config(l *longest) host.Config {
	return host.Config{
		State: host.InMemory(l), LeaderHealth: []string{"Example"},
		Services: func(m *host.Member, r grpc.ServiceRegistrar) {
			wordspb.RegisterExampleServer(r, &service{member: m, longest: l})
		},
	}
}

// permitAll opens RaftAdmin to every machine, including its apply_log, as raft-grpc-example does.
// Do not copy it into a service whose clients are not trusted.
func permitAll(context.Context, string) error { return nil }
