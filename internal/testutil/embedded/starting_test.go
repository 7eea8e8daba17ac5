package embedded

import (
	"context"
	"maps"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/kvorum/kvorum/internal/api/etcd"
)

// TestEtcdClientOutlastsStartingMembers checks that a write of etcd's Go client succeeds after it
// has reached several members that are not ready. gRPC itself retries a call only once.
func TestEtcdClientOutlastsStartingMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		joined, members := make(chan struct{}), make(map[string]*bufconn.Listener)
		for _, name := range []string{"a:1", "b:1", "c:1"} {
			g := etcd.NewServer(new(etcd.Member), etcd.Options{
				Joined: joined, Unary: []grpc.UnaryServerInterceptor{acknowledgePut},
			})
			pb.RegisterKVServer(g, pb.UnimplementedKVServer{})
			l := bufconn.Listen(64 << 10)
			members[name] = l
			go func() { _ = g.Serve(remoteListener{l}) }()
			defer g.Stop()
		}
		client, err := clientv3.New(clientv3.Config{
			Endpoints: slices.Collect(maps.Keys(members)), Logger: zap.NewNop(),
			DialOptions: []grpc.DialOption{
				grpc.WithContextDialer(func(ctx context.Context, name string) (net.Conn, error) {
					return members[name].DialContext(ctx)
				}),
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		began := time.Now()
		time.AfterFunc(5*time.Minute, func() { close(joined) })
		_, err = client.Put(t.Context(), "k", "v")
		if took := time.Since(began); err != nil || took < 5*time.Minute {
			t.Errorf("the write returned after %v: %v", took, err)
		}
	})
}

func acknowledgePut(context.Context, any, *grpc.UnaryServerInfo, grpc.UnaryHandler) (any, error) {
	return new(pb.PutResponse), nil
}

// remoteListener hides that its connections are in memory, which would exempt them from the gate.
type remoteListener struct{ net.Listener }

func (l remoteListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return remoteConn{conn}, err
}

type remoteConn struct{ net.Conn }

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)} }
