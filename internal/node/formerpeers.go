package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/util/bounded"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// The flags of a cluster's first member name no peers, even after the cluster has grown. This file
// finds that cluster for a member that has lost its data and has no autopilot. Scripts re-create
// clusters with such flags, so only a running member counts as evidence.

const (
	// redialWindow exceeds the interval at which all releases reconnect to a member that is down.
	redialWindow = 750 * time.Millisecond
	// announcedWindow replaces it if a peer is known to be running, but may be starved.
	announcedWindow = 5 * time.Second
	// maxSocketListBytes limits the list of Unix sockets that is searched for announcements.
	maxSocketListBytes = 16 << 20
)

// findFormerPeers returns an error if the cluster that a sole member would bootstrap is running.
func (s *starter) findFormerPeers(ctx context.Context) error {
	if !s.hearsPeer(ctx) {
		return nil
	}
	return usage.Errorf("member %s has %w in cluster %x, whose other members are running, but its "+
		"data directory %s is empty: restore the directory, or run `kvorum member replace %[1]s "+
		"%[5]s` against another member and start this one with --join; without a quorum, run "+
		"`kvorum recover`; to bootstrap a separate cluster, change --initial-cluster-token",
		s.Server.Name, ErrBootstrapped, s.initialClusterID(), s.Server.DataDir,
		strings.Join(s.ownURLs(), ","))
}

// hearsPeer reports whether a running member connects, and expects this one to have data.
func (s *starter) hearsPeer(ctx context.Context) bool {
	if len(s.listeners.peerPorts) == 0 {
		return false
	}
	window := peerWindow(s.initialClusterID(), s.ownURLs())
	if window == 0 {
		return false
	}
	ctx, found := context.WithCancelCause(ctx)
	defer time.AfterFunc(window, func() { found(nil) }).Stop()
	cluster := idText(s.initialClusterID())
	handshakes := grpc.NewServer(grpc.WaitForHandlers(true), grpc.ConnectionTimeout(redialWindow),
		grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
			md, _ := metadata.FromIncomingContext(stream.Context())
			if slices.Contains(md["kvorum-cluster"], cluster) && md["kvorum-to-disk"] != nil {
				found(ErrBootstrapped)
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
	return errors.Is(context.Cause(ctx), ErrBootstrapped)
}

// peerWindow returns how long to listen for the members of a cluster. If only this machine can
// reach the peer URLs, and no member has announced itself on it, tests and tools start at once.
func peerWindow(cluster uint64, peerURLs []string) time.Duration {
	switch sockets, err := bounded.ReadFile("/proc/self/net/unix", maxSocketListBytes); {
	case bytes.Contains(sockets, []byte(announcement(cluster))):
		return announcedWindow
	case err != nil, slices.ContainsFunc(peerURLs, isRoutable):
		return redialWindow
	}
	return 0
}

func isRoutable(peerURL string) bool {
	u, err := url.Parse(peerURL)
	return err == nil && !netutil.IsSocket(u) &&
		!slices.Contains([]string{"localhost", "127.0.0.1", "::1"}, u.Hostname())
}

// announce shows a running member to peerWindow, unless it has founded its cluster alone. It binds
// an abstract Unix socket, which has the same scope as the loopback addresses, leaves no file
// behind, and disappears with the process. The socket accepts no data.
func announce(cluster, id uint64) (withdraw func()) {
	if runtime.GOOS == "linux" && member.ClusterIDOf([]uint64{id}) != cluster {
		name := &net.UnixAddr{Name: announcement(cluster) + idText(id)}
		conn, err := net.ListenUnixgram("unixgram", name)
		if err == nil { // a sandbox may forbid it
			_ = conn.CloseRead()
			return func() { _ = conn.Close() }
		}
	}
	return func() {}
}

func announcement(cluster uint64) string { return fmt.Sprintf("@kvorum/%x/", cluster) }
