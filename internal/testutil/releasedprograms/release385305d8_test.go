package releasedprograms

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hostclient"
	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/host/hosttest"
)

// retryExactly sends one call to a group with ExactRetries. Its first attempt proposes the words of
// first and crashes, and the next proposes those of retry. A word NAME=COMMAND is a named command.
// The result lists the applied commands.
func retryExactly(t *testing.T, first, retry string) (result []byte, err error) {
	synctest.Test(t, func(t *testing.T) {
		n, called := hosttest.NewNetwork(), new(atomic.Bool)
		for _, name := range []string{"a", "b", "c"} {
			var member *host.Member
			start(t, n, name, host.Config{
				ExactRetries: true,
				State: host.OnDisk(func(b *host.Batch, command []byte) ([]byte, error) {
					b.Set(nil, append(b.Get(nil), string(command)+";"...))
					return b.Get(nil), nil
				}),
				Services: func(m *host.Member, _ grpc.ServiceRegistrar) { member = m },
				ServerOptions: []grpc.ServerOption{grpc.ChainUnaryInterceptor(func(
					ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler,
				) (any, error) {
					if _, ok := req.(*hostpb.ProposeRequest); !ok {
						return next(ctx, req)
					}
					words := retry
					if !called.Swap(true) {
						words = first
						defer n.Crash(name)
					}
					result, err := proposeWords(ctx, member, words)
					return &hostpb.ProposeResponse{Result: result}, err
				})},
			})
		}
		idle(5 * time.Second)
		c, dialErr := hostclient.Dial("multi:///a:1,b:1,c:1", grpc.WithContextDialer(n.Dial("x")))
		must(t, dialErr)
		defer c.Close()
		result, err = c.Propose(within(t), nil)
	})
	return result, err
}

func proposeWords(ctx context.Context, m *host.Member, words string) (result []byte, err error) {
	for _, word := range strings.Fields(words) {
		ctx := ctx
		if name, command, named := strings.Cut(word, "="); named {
			ctx, word = host.WithCommandName(ctx, name), command
		}
		if result, err = m.Propose(ctx, []byte(word)); err != nil {
			break
		}
	}
	return result, err
}

func Test385305d8ExactRetryAppliesEachCommandOnce(t *testing.T) {
	for _, c := range []struct{ name, first, retry string }{
		{"same bytes", "open", "open deposit"},
		{"same name", "o=open", "o=reopen d=deposit"},
		{"conditional command", "o=open", "d=deposit"},
		{"names added by a later build", "open", "o=open d=deposit"},
	} {
		if got, err := retryExactly(t, c.first, c.retry); string(got) != "open;deposit;" {
			t.Errorf("%s: got %q, %v", c.name, got, err)
		}
	}
}

func Test385305d8ExactRetryReportsAnotherCommand(t *testing.T) {
	if got, err := retryExactly(t, "open", "deposit"); !errors.Is(err, hostclient.ErrUnknown) {
		t.Errorf("got %q, %v", got, err)
	}
}
