package member_test

import (
	"context"
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica/group"
)

func TestMemberWithoutFeaturesServes(t *testing.T) {
	check, ctx, cluster := membertest.MustSucceed(t), t.Context(), membertest.NewCluster(t)
	first := cluster.Bootstrap(withDefaults)[0]
	<-first.Ready()
	stream := first.Watches.NewWatch(ctx)
	defer stream.Close()
	stream.Create(watch.Spec{Key: []byte("k")})
	next(t, stream, func(r *watch.Response) bool { return r.Created })
	revision := first.MustPut(t, "k", "v").Header.Revision
	if n := keysOf(t, next(t, stream, hasEvents), revision); n != 1 {
		t.Errorf("the watcher received %d events, want 1", n)
	}

	_, snapshot := first.SaveSnapshot(t)
	head, err := snapshot.Head()
	if err != nil || head.ConsistentIndex == 0 {
		t.Errorf("the snapshot has the head %+v, %v", head, err)
	}
	status, err := first.Monitor.Status(ctx, &pb.StatusRequest{})
	if err != nil || status.Header.Revision != revision || len(status.Errors) > 0 {
		t.Errorf("the status is %v, %v", status, err)
	}

	listener, url := cluster.Listen()
	added, err := first.Cluster.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{url}})
	check(nil, err)
	second := cluster.Join(first, group.MemberID(added.Member.ID), listener, url)
	check(waitVoter(ctx, first, second.Local.ID()))
	<-second.Ready()
	if got := second.Value(t); got != "v" {
		t.Errorf("the new member has the value %q", got)
	}
	membertest.WaitFor(t, "a healthy cluster", func() bool {
		return first.Monitor.Health(ctx).Findings.Healthy()
	})
}

// TestFailedFeatureLeavesTheDirectoryUsable fails the first start of a member, and then a restart.
// The in-memory disk enforces the locks of the directory and of the database.
func TestFailedFeatureLeavesTheDirectoryUsable(t *testing.T) {
	cfg, failure := membertest.SoleConfig(vfs.NewMem()), errors.New("the feature is misconfigured")
	earlier := func(a *member.Assembly) error {
		a.Tasks = append(a.Tasks, func(*supervisor.Supervisor) { t.Error("a task was started") })
		return nil
	}
	failing := func(*member.Assembly) error { return failure }
	later := func(*member.Assembly) error {
		t.Error("a feature was attached after the failure")
		return nil
	}
	for _, want := range []string{"", "v"} {
		if _, err := member.Open(cfg, earlier, failing, later); !errors.Is(err, failure) {
			t.Fatalf("got %v, want %v", err, failure)
		}
		m := membertest.OpenReady(t, cfg)
		if got := m.Value(t); got != want {
			t.Errorf("the key has the value %q, want %q", got, want)
		}
		m.MustPut(t, "k", "v")
		membertest.MustSucceed(t)(nil, m.Close())
	}
}

func TestExtensionsRunInOrder(t *testing.T) {
	events := make(chan string, 4)
	feature := func(a *member.Assembly) error {
		a.Published = func() { events <- "published" }
		a.Setup = func(context.Context) { events <- "setup" }
		a.BeforeReady = func() { events <- "before ready" }
		a.Tasks = append(a.Tasks, func(tasks *supervisor.Supervisor) {
			tasks.AfterStop(func() { events <- "stopped" })
		})
		return nil
	}
	m := membertest.OpenReady(t, membertest.SoleConfig(vfs.NewMem()), feature)
	membertest.MustSucceed(t)(nil, m.Close())
	close(events)
	for _, want := range []string{"published", "setup", "before ready", "stopped"} {
		if got := <-events; got != want {
			t.Fatalf("got the event %q, want %q", got, want)
		}
	}
}
