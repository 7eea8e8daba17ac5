package node

import (
	"context"
	"errors"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/util/address"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// redialWindow exceeds the interval at which all releases reconnect to a member that is down.
const redialWindow = 750 * time.Millisecond

// listenForPeers returns an error if the cluster that a sole member would bootstrap has grown, and
// is running. The member's flags name no peers, so only their handshakes reveal that cluster. A
// member that no other machine can reach does not wait, so that tests and tools start at once.
func (s *starter) listenForPeers(ctx context.Context) error {
	if len(s.listeners.peerPorts) == 0 || !slices.ContainsFunc(s.ownURLs(), isRoutable) {
		return nil
	}
	ctx, found := context.WithCancelCause(ctx)
	defer time.AfterFunc(redialWindow, func() { found(nil) }).Stop()
	cluster, urls := idText(s.initialClusterID()), strings.Join(s.ownURLs(), ",")
	handshakes := grpc.NewServer(grpc.WaitForHandlers(true), grpc.ConnectionTimeout(redialWindow),
		grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
			md, _ := metadata.FromIncomingContext(stream.Context())
			if slices.Contains(md["kvorum-cluster"], cluster) && md["kvorum-to-disk"] != nil {
				found(usage.Errorf("member %s has %w in cluster %s, whose other members are "+
					"running, but its data directory %s is empty: restore the directory, or run "+
					"`kvorum member replace %[1]s %[5]s` against another member and start this "+
					"one with --join", s.Server.Name, ErrBootstrapped, cluster, s.Server.DataDir,
					urls))
			}
			return status.Error(codes.Unavailable, "the member has not started yet")
		}))
	var serving sync.WaitGroup
	for _, port := range s.listeners.peerPorts {
		serving.Go(func() { _ = handshakes.Serve(port.BorrowGRPC()) })
	}
	<-ctx.Done()
	handshakes.Stop()
	serving.Wait()
	if err := context.Cause(ctx); errors.Is(err, ErrBootstrapped) {
		return err
	}
	return nil
}

func isRoutable(peerURL string) bool {
	u, err := url.Parse(peerURL)
	return err == nil && !address.IsSocket(u) &&
		!slices.Contains([]string{"localhost", "127.0.0.1", "::1"}, u.Hostname())
}
