package load

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/lab/harness"
)

// TestLoadFindsLostWrites checks the oracle on which the suites rely.
func TestLoadFindsLostWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := Start(t.Context(), t, Config{
			Writers: 1, Interval: time.Second,
			Write: func(_ context.Context, _, n int) (Write, error) {
				if n > 2 {
					return Write{}, nil
				}
				return Write{Key: fmt.Sprint(n), Value: "v", Revision: int64(n)}, nil // 0 is a read
			},
		})
		harness.Must(t, l.Await(t.Context(), time.Minute, 2))
		if l.Await(t.Context(), time.Minute, 1) == nil {
			t.Error("Await succeeded without an acknowledged write")
		}
		l.Stop()
		pair := func(key, value string, revision int64) *mvccpb.KeyValue {
			return &mvccpb.KeyValue{Key: []byte(key), Value: []byte(value), ModRevision: revision}
		}
		for second, ok := range map[*mvccpb.KeyValue]bool{
			pair("2", "v", 2): true, pair("3", "v", 2): false, pair("2", "w", 2): false,
			pair("2", "v", 3): false,
		} {
			err := l.CheckPuts("m", []*mvccpb.KeyValue{pair("1", "v", 1), second})
			if (err == nil) != ok {
				t.Errorf("%v: got %v", second, err)
			}
		}
	})
}

// TestLoadCountsFailures stops a load during its second request, which would fail like the first.
func TestLoadCountsFailures(t *testing.T) {
	for drain, want := range map[bool]int{false: 1, true: 2} {
		synctest.Test(t, func(t *testing.T) {
			second := make(chan struct{})
			l := Start(t.Context(), t, Config{
				Writers: 1, Timeout: time.Second, Drain: drain,
				Write: func(ctx context.Context, _, n int) (Write, error) {
					if n == 1 {
						close(second)
					}
					<-ctx.Done()
					return Write{Revision: 1}, ctx.Err()
				},
			})
			<-second
			l.Stop()
			if l.Failed() != want || !errors.Is(l.Err(), context.DeadlineExceeded) {
				t.Errorf("drain %t: want %d failures, got %v", drain, want, l.Err())
			}
			if len(l.Acked()) > 0 || l.AwaitEach(t.Context(), time.Minute, 1) == nil {
				t.Error("a failed request counts as a success")
			}
		})
	}
}
