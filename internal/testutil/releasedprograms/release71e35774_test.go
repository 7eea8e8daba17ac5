package releasedprograms

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hostclient"
	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/host/hosttest"
)

// journal returns a state that appends the first word of each command, and returns all of them.
func journal() *host.Disk {
	return host.OnDisk(func(b *host.Batch, command []byte) ([]byte, error) {
		word, _, _ := strings.Cut(string(command), " ")
		b.Set(nil, append(b.Get(nil), word+";"...))
		return b.Get(nil), nil
	})
}

// crashingCall is an attempt of a call whose first member crashes after its first command.
type crashingCall struct {
	*host.Member
	isFirst bool
	crash   func()
}

func (c crashingCall) propose(ctx context.Context, word string) ([]byte, error) {
	if c.isFirst {
		defer c.crash()
	}
	return c.Propose(ctx, fmt.Append(nil, word, " ", time.Now().UnixNano()))
}

func callWithFailover(
	t *testing.T, handle func(context.Context, crashingCall) ([]byte, error),
) (result []byte, err error) {
	synctest.Test(t, func(t *testing.T) {
		n, called := hosttest.NewNetwork(), new(atomic.Bool)
		for _, name := range []string{"a", "b", "c"} {
			var member *host.Member
			start(t, n, name, host.Config{
				State:    journal(),
				Services: func(m *host.Member, _ grpc.ServiceRegistrar) { member = m },
				ServerOptions: []grpc.ServerOption{grpc.ChainUnaryInterceptor(func(
					ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler,
				) (any, error) {
					if _, ok := req.(*hostpb.ProposeRequest); !ok {
						return next(ctx, req)
					}
					call := crashingCall{member, !called.Swap(true), func() { n.Crash(name) }}
					result, err := handle(ctx, call)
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

func Test71e35774TimestampSurvivesAFailover(t *testing.T) {
	got, err := callWithFailover(t, func(ctx context.Context, c crashingCall) ([]byte, error) {
		return c.propose(ctx, "order")
	})
	if string(got) != "order;" {
		t.Errorf("got %q, %v", got, err)
	}
}

func Test71e35774ConditionalCommandDoesNotHideTheNext(t *testing.T) {
	got, err := callWithFailover(t, func(ctx context.Context, c crashingCall) ([]byte, error) {
		if c.isFirst {
			_, _ = c.propose(ctx, "open")
		}
		return c.propose(ctx, "deposit")
	})
	if !errors.Is(err, hostclient.ErrUnknown) && string(got) != "open;deposit;" {
		t.Errorf("got %q, %v", got, err)
	}
}

func Test71e35774NamedCommands(t *testing.T) {
	got, err := callWithFailover(t, func(ctx context.Context, c crashingCall) ([]byte, error) {
		if c.isFirst {
			_, _ = c.propose(host.WithCommandName(ctx, "open"), "open")
		}
		return c.propose(host.WithCommandName(ctx, "deposit"), "deposit")
	})
	if string(got) != "open;deposit;" {
		t.Errorf("got %q, %v", got, err)
	}
}

func Test71e35774OnlyTheConditionalCommandIsNamed(t *testing.T) {
	got, err := callWithFailover(t, func(ctx context.Context, c crashingCall) ([]byte, error) {
		if c.isFirst {
			_, _ = c.propose(host.WithCommandName(ctx, "open"), "open")
		}
		return c.Propose(ctx, []byte("deposit"))
	})
	if string(got) != "open;deposit;" {
		t.Errorf("got %q, %v", got, err)
	}
}

func Test71e35774KeyCoversOneCommandForEachName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := start(t, hosttest.NewNetwork(), "a", host.Config{State: journal()})
		key := func() context.Context { return host.WithIdempotencyKey(within(t), "key") }
		for range 2 {
			_, err := a.Propose(key(), []byte("x"))
			must(t, err)
			got, err := a.Propose(host.WithCommandName(key(), "second"), []byte("x"))
			if string(got) != "x;x;" {
				t.Errorf("got %q, %v", got, err)
			}
		}
	})
}

func Test71e35774TestCopiesADisk(t *testing.T) {
	if _, ok := hosttest.NewNetwork().Config("a", host.Config{}).FS.(*vfs.MemFS); !ok {
		t.Error("the disk is not a *vfs.MemFS")
	}
}
