package admission

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/util/budget"
)

type passwordCheck struct {
	user string
	end  func()
	err  error
}

// logins receives the password checks that have started or failed.
type logins chan passwordCheck

func (l logins) begin(ctx context.Context, c *Cluster, user string, count int) {
	for range count {
		go func() {
			end, err := c.BeginPasswordCheck(ctx, []byte(user))
			l <- passwordCheck{user, end, err}
		}()
		synctest.Wait()
	}
}

// finish ends all checks. It returns the users in the order of service, and the errors.
func (l logins) finish() (users []string, errs []error) {
	for synctest.Wait(); len(l) > 0; synctest.Wait() {
		if check := <-l; check.err != nil {
			errs = append(errs, check.err)
		} else {
			users = append(users, check.user)
			check.end()
		}
	}
	return users, errs
}

func TestPasswordChecksShareTheCPUs(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(8))
	inBubble(t, Fairness{}, func(t *testing.T, c *Cluster) {
		running := func(c *Cluster) int {
			l := make(logins, 300)
			l.begin(t.Context(), c, "agent", cap(l))
			n := len(l)
			if users, errs := l.finish(); len(users) != cap(l) {
				t.Errorf("%d logins were served: %v", len(users), errs)
			}
			return n
		}
		got := []int{running(c)}
		send(c, hostB, put(1), 1).done()
		got = append(got, running(c))
		tenant := make(logins, 10)
		tenant.begin(t.Context(), c.NewCluster(1, c.member), "slow", cap(tenant))
		if got = append(got, running(c)); !slices.Equal(got, []int{8, 4, 2}) {
			t.Errorf("concurrent checks alone, next to a client and next to a tenant: %v", got)
		}
		tenant.finish()
	})
}

func TestLoginOvertakesAFullQueue(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	inBubble(t, Fairness{}, func(t *testing.T, c *Cluster) {
		const limit = 8
		c.Budgets.Requests = budget.New(2 * limit * waiterBytes)
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		l := make(logins, 2*limit)
		l.begin(t.Context(), c, "batch", 1+limit+1)
		l.begin(canceled, c, "gone", 1)
		l.begin(t.Context(), c, "root", 1)
		users, errs := l.finish()
		if slices.Index(users, "root") != 2 || len(errs) != 2 ||
			!errors.Is(errs[0], auth.ErrBusy) || !errors.Is(errs[1], context.Canceled) {
			t.Errorf("served %q; errors: %v", users, errs)
		}
		if c.passwordClusters.Load() != 0 || c.Stats().Queued != 0 {
			t.Errorf("left over: %+v", c.passwords)
		}
	})
}
