package runner

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/util/usage"
)

const (
	// dialConcurrency is the number of connections that are opened concurrently.
	dialConcurrency = 32
	// dialTimeout limits the time to open all connections.
	dialTimeout = 10 * time.Second
	// windowBytes is the largest flow-control window that gRPC would grow to. It costs no memory,
	// because hammer reads responses immediately.
	windowBytes = 16 << 20
)

// clientsPerConnection is the default number of clients that share a connection, and minConnections
// the minimum number of connections per endpoint.
const clientsPerConnection, minConnections = 50, 2

// connections opens the given number of connections. They are spread over the endpoints in
// round-robin order, and fail over to the next endpoint.
func (s target) connections(wanted int) ([]*client.Client, error) {
	all := make([][]string, wanted)
	for i := range all {
		at := i % len(s.endpoints)
		all[i] = slices.Concat(s.endpoints[at:], s.endpoints[:at])
	}
	return s.connect(all)
}

// pinnedConnections opens one connection per endpoint, without failover.
func (s target) pinnedConnections() ([]*client.Client, error) {
	return s.connect(slices.Collect(slices.Chunk(s.endpoints, 1)))
}

// connect opens one connection for each list of endpoints.
func (s target) connect(lists [][]string) (conns []*client.Client, err error) {
	for _, endpoints := range lists {
		conn, err := s.open(endpoints)
		if err != nil {
			closeAll(conns)
			return nil, err
		}
		conns = append(conns, conn)
	}
	return conns, nil
}

func (s target) open(endpoints []string) (*client.Client, error) {
	cfg, err := s.flags.Config(endpoints)
	if err != nil {
		return nil, err
	}
	cfg.WindowBytes = windowBytes
	c, err := client.Open(cfg)
	if err != nil {
		return nil, &usage.Error{Err: err}
	}
	return c, nil
}

// dial returns a plain gRPC connection to one member.
func (s target) dial(endpoint string) (*grpc.ClientConn, error) {
	cfg, err := s.flags.Config([]string{endpoint})
	if err != nil {
		return nil, err
	}
	cfg.WindowBytes = windowBytes
	return client.Dial(endpoint, cfg)
}

func closeAll(conns []*client.Client) {
	for _, c := range conns {
		_ = c.Close() // no requests are in flight
	}
}

func (s target) connectionsFor(clients int) int {
	if s.flags.connections > 0 {
		return min(s.flags.connections, clients)
	}
	return min(clients, max(clients/clientsPerConnection, minConnections*len(s.endpoints)))
}

// dialAll establishes the connections in advance, so that no measured request waits for a dial.
// Unreachable endpoints are reported later, as request errors.
func dialAll(ctx context.Context, conns []*client.Client) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	next := make(chan *client.Client)
	var opening sync.WaitGroup
	for range min(dialConcurrency, len(conns)) {
		opening.Go(func() {
			for c := range next {
				_, _ = c.Status(ctx)
			}
		})
	}
	for _, c := range conns {
		next <- c
	}
	close(next)
	opening.Wait()
}
