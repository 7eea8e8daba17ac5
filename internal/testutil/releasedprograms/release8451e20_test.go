package releasedprograms

import (
	"context"
	"errors"
	"flag"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hostclient"
	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/host/hosttest"
	"github.com/kvorum/kvorum/replica/archive"
)

func Test8451e20EncodingsDiffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := hosttest.NewNetwork()
		var all []*host.Member
		for _, name := range []string{"a", "b", "c"} {
			all = append(all, start(t, n, name, host.Config{State: records(name)}))
		}
		for _, m := range all {
			_, err := m.Propose(within(t), []byte("key"))
			must(t, err)
			idle(5 * time.Second)
		}
	})
}

func Test8451e20SoleMemberReplaysAndRecalls(t *testing.T) {
	store, err := archive.OpenDirectory(t.TempDir(), true)
	must(t, err)
	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)
	synctest.Test(t, func(t *testing.T) {
		n := hosttest.NewNetwork()
		for _, encoding := range []string{"first", "second"} {
			a := start(t, n, "a", host.Config{
				State: records(encoding), Archive: &archive.Config{Store: store},
			})
			idle(5 * time.Second)
			_, err := a.Propose(within(t), []byte("key"))
			must(t, err)
			idle(5 * time.Second)
			n.Crash("a")
			_ = a.Close()
		}
		past := records("third")
		_, err := host.Recall(within(t), store, archive.Point{}, past)
		must(t, err)
		defer past.Forget() // a program could exit instead
		if left, err := os.ReadDir(temp); err != nil || len(left) > 0 {
			t.Errorf("temporary files: %v, %v", left, err)
		}
	})
}

func Test8451e20UnaryInterceptorProtectsTheState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := hosttest.NewNetwork()
		start(t, n, "a", host.Config{State: records(""), ServerOptions: []grpc.ServerOption{
			grpc.ChainUnaryInterceptor(func(
				context.Context, any, *grpc.UnaryServerInfo, grpc.UnaryHandler,
			) (any, error) {
				return nil, errors.New("no token")
			}),
		}})
		stream, err := dial(t, n).NewStream(within(t), &grpc.StreamDesc{ServerStreams: true},
			"/kvorum.host.v1.Backup/Save")
		must(t, err)
		_, _ = stream.SendMsg(&emptypb.Empty{}), stream.CloseSend() // RecvMsg reports errors
		if stream.RecvMsg(&emptypb.Empty{}) == nil {
			t.Error("a client without the token received a backup")
		}
	})
}

func Test8451e20WorkerEndsWithoutAQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := hosttest.NewNetwork()
		a := start(t, n, "a", host.Config{State: records("")})
		start(t, n, "b", host.Config{State: records("")})
		n.Cut("a", "b")
		failed := make(chan error, 2)
		go func() {
			_, err := a.Propose(context.Background(), []byte("key"))
			failed <- err
		}()
		go func() { failed <- a.Read(context.Background(), func() {}) }()
		if idle(12 * time.Second); len(failed) < 2 || <-failed == nil || <-failed == nil {
			t.Error("Propose and Read must fail after 10 s")
		}
	})
}

func Test8451e20RetriedCommandHasATimestamp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, applied, attempts := hosttest.NewNetwork(), 0, 0
		addTime := func(
			ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler,
		) (any, error) {
			if r, ok := req.(*hostpb.ProposeRequest); ok {
				r.Command = time.Now().AppendFormat(r.Command, time.RFC3339Nano)
				if attempts++; attempts == 1 { // the response is lost
					defer n.Heal()
					defer n.Cut("a", "client")
				}
			}
			return next(ctx, req)
		}
		start(t, n, "a", host.Config{
			State: host.OnDisk(func(*host.Batch, []byte) ([]byte, error) {
				applied++
				return nil, nil
			}),
			ServerOptions: []grpc.ServerOption{grpc.ChainUnaryInterceptor(addTime)},
		})
		c, err := hostclient.Dial("a:1", grpc.WithContextDialer(n.Dial("client")))
		must(t, err)
		defer c.Close()
		if _, err = c.Propose(within(t), nil); err != nil || attempts != 2 || applied != 1 {
			t.Errorf("%v: %d attempts, applied %d times", err, attempts, applied)
		}
	})
}

func Test8451e20OwnFlag(t *testing.T) {
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	own := flags.String("memory-budget", "", "")
	new(host.Config).AddFlags(flags)
	if must(t, flags.Parse([]string{"--memory-budget=small"})); *own != "small" {
		t.Errorf("the program's flag is %q", *own)
	}
}
