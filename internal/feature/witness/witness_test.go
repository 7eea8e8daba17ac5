package witness

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// witnessDir returns a temporary directory for a witness.
func witnessDir(t *testing.T) string {
	dir := t.TempDir()
	t.Cleanup(func() { removeWitnessDir(t, dir) })
	return dir
}

// removeWitnessDir deletes a directory to which a write may still be in progress. Close does not
// wait for calls to the witness, and a leader engages the witness whenever a follower stalls.
func removeWitnessDir(t *testing.T, dir string) {
	t.Helper()
	membertest.WaitFor(t, "delete "+dir, func() bool { return os.RemoveAll(dir) == nil })
}

func withWitness(location string) func(*member.Config) {
	return func(c *member.Config) { c.Witness = location }
}

// awaitWitness waits until the members' status of the witness contains want.
func awaitWitness(t *testing.T, want string, members ...*membertest.Member) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, m := range members {
		for !strings.Contains(fmt.Sprintf("%+v", m.Monitor.Witness.View()), want) {
			if !wait.For(ctx, 10*time.Millisecond) {
				t.Fatalf("%s reports %+v, want %q", m.Config.Name, m.Monitor.Witness.View(), want)
			}
		}
	}
}

const witnessAtRest = "State:healthy Engaged:false SingleCopy:false"

func changeWitness(
	t *testing.T, m *membertest.Member, action memberspb.WitnessChangeRequest_Action, location,
	rejection string,
) {
	t.Helper()
	_, err := m.Cluster.ChangeWitness(t.Context(),
		&memberspb.WitnessChangeRequest{Action: action, Location: location})
	if rejection == "" && err != nil || rejection != "" &&
		(!errors.Is(err, witnessctl.ErrRejected) || !strings.Contains(err.Error(), rejection)) {
		t.Fatalf("%v %s: got %v, want %q", action, location, err, rejection)
	}
}

// TestWitnessSurvivesEitherMember sets the flag on one member, which then fails.
func TestWitnessSurvivesEitherMember(t *testing.T) {
	t.Parallel()
	l := membertest.NewCluster(t, Attach)
	all := l.Bootstrap(withWitness(witnessDir(t)), withWitness(""))
	a, b := all[0], all[1]
	awaitWitness(t, witnessAtRest, a, b)
	list, err := b.Cluster.MemberList(t.Context(), &pb.MemberListRequest{})
	if err != nil || len(list.Members) != 2 {
		t.Fatalf("members: %v, %v", list, err)
	}
	a.StopGracefully(t)
	awaitWitness(t, "SingleCopy:true", b)
	b.MustPut(t, "k", "1")
	if view := b.Monitor.View(t.Context()); !view.Health.Serving || !view.Witness.SingleCopy {
		t.Errorf("with one member down: %+v", view)
	}
	membertest.WaitFor(t, "the status shows the lost connection", func() bool {
		status, err := b.Monitor.Status(t.Context(), &pb.StatusRequest{})
		return err == nil && len(memberspb.DisconnectedOf(status)) == 1
	})
	changeWitness(t, b, memberspb.WitnessChangeRequest_REMOVE, "", "would lose its quorum")

	_ = b.Close()
	a = l.Reopen(a)
	awaitWitness(t, "WaitsFor:m2", a)
	_ = a.Close()
	b = l.Reopen(b)
	<-b.Ready()
	b.MustPut(t, "k", "2")
	a = l.Reopen(a)
	<-a.Ready()
	awaitWitness(t, witnessAtRest, a, b)
}

func TestWitnessCommands(t *testing.T) {
	t.Parallel()
	const (
		add     = memberspb.WitnessChangeRequest_ADD
		replace = memberspb.WitnessChangeRequest_REPLACE
		remove  = memberspb.WitnessChangeRequest_REMOVE
	)
	l, first, second := membertest.NewCluster(t, Attach), witnessDir(t), witnessDir(t)
	all := l.Bootstrap(withWitness(first), withWitness(first))
	a, b := all[0], all[1]
	awaitWitness(t, witnessAtRest, a, b)
	// Both members may have tried to add the witness. A change waits for the member's own attempt,
	// which would otherwise still write to the directory while it is deleted below.
	for _, m := range all {
		changeWitness(t, m, add, second, "already has a witness")
	}
	changeWitness(t, a, replace, "relative", "relative path")
	changeWitness(t, a, replace, "/"+strings.Repeat("x", 2048), "the maximum is 2048")
	changeWitness(t, a, replace, "s3://key:secret@bucket/x", "must not contain")
	changeWitness(t, a, 0, second, "unknown action")

	removeWitnessDir(t, first)
	awaitWitness(t, "State:missing", a, b)
	a.MustPut(t, "k", "1")
	changeWitness(t, b, replace, second, "")
	awaitWitness(t, "Location:"+second+" State:healthy", a, b)
	awaitWitness(t, "update the flag", a, b)

	changeWitness(t, a, remove, "", "")
	changeWitness(t, a, remove, "", "has no witness")
	a = l.Reopen(a)
	<-a.Ready()
	awaitWitness(t, "State:removed", a, b)
	if _, err := os.Stat(first); err == nil {
		t.Error("the flag recreated the witness")
	}
	changeWitness(t, a, add, first, "")
	awaitWitness(t, witnessAtRest, a, b)
}

// TestWitnessFollowsTheNumberOfVoters grows a cluster to two members, and removes a dead one.
func TestWitnessFollowsTheNumberOfVoters(t *testing.T) {
	t.Parallel()
	l, location := membertest.NewCluster(t, Attach), witnessDir(t)
	a := l.Bootstrap(withWitness(location))[0]
	<-a.Ready()
	for range 2 {
		awaitWitness(t, "State:suspended", a)
		listener, url := l.Listen()
		added, err := a.Cluster.MemberAdd(t.Context(),
			&pb.MemberAddRequest{PeerURLs: []string{url}})
		if err != nil {
			t.Fatal(err)
		}
		b := l.Join(a, group.MemberID(added.Member.ID), listener, url)
		awaitWitness(t, witnessAtRest, a, b)
		b.StopGracefully(t)
		awaitWitness(t, "SingleCopy:true", a)
		table, err := a.Cluster.Manager.Remove(t.Context(), b.Local.ID())
		if err != nil || table.Config.Witness != 0 {
			t.Fatalf("after the removal: %+v, %v", table.Config, err)
		}
		a.MustPut(t, "k", "1")
	}
	if records, _ := filepath.Glob(filepath.Join(location, "*")); len(records) < 2 {
		t.Errorf("a witness was reused: %v", records)
	}
}

// TestWitnessPrecedesTheFirstWrite also forces a new cluster, which must not depend on the witness.
func TestWitnessPrecedesTheFirstWrite(t *testing.T) {
	t.Parallel()
	l, flag := membertest.NewCluster(t, Attach), withWitness(witnessDir(t))
	all := l.Bootstrap(flag, flag)
	a := all[0]
	for put := (&pb.PutRequest{Key: []byte("k")}); ; {
		if _, err := a.Keys.Put(t.Context(), put); err == nil {
			break
		}
	}
	if a.Local.Setup.Delays(auth.Caller{}) {
		t.Errorf("a write succeeded during the setup: %+v", a.Monitor.Witness.View())
	}
	awaitWitness(t, witnessAtRest, all...)
	_, _ = a.Close(), all[1].Close()
	a.Config.ForceNewCluster = true
	removeWitnessDir(t, a.Config.Witness)
	a = l.Reopen(a)
	<-a.Ready()
	a.MustPut(t, "k", "1")
	awaitWitness(t, "State:suspended", a)
}

// TestWitnessIsFencedByForceNewCluster forces a new cluster without the member that has engaged
// the witness, which could otherwise resume alone.
func TestWitnessIsFencedByForceNewCluster(t *testing.T) {
	t.Parallel()
	l, flag := membertest.NewCluster(t, Attach), withWitness(witnessDir(t))
	all := l.Bootstrap(flag, flag)
	a, b := all[0], all[1]
	awaitWitness(t, witnessAtRest, a, b)
	b.StopGracefully(t)
	awaitWitness(t, "SingleCopy:true", a)
	_ = a.Close()
	b.Config.ForceNewCluster = true
	b = l.Reopen(b)
	<-b.Ready()
	b.MustPut(t, "k", "1")
	_ = b.Close()
	a = l.Reopen(a)
	awaitWitness(t, "fenced by a forced new cluster", a)

	_ = a.Close()
	a.Config.ForceNewCluster = true
	a.Config.PeerListeners = []net.Listener{l.ListenAt(a.Config.PeerListeners[0].Addr().String())}
	if second, err := membertest.Open(a.Config, Attach); !errors.Is(err, witnessctl.ErrFenced) {
		t.Errorf("a second forced new cluster: %v", err)
		if err == nil {
			_ = second.Close()
		}
	}
}

func TestWitnessSurvivesOneOfTwoSites(t *testing.T) {
	t.Parallel()
	flag := withWitness(witnessDir(t))
	all := membertest.NewCluster(t, Attach).Bootstrap(flag, flag, flag, flag)
	awaitWitness(t, witnessAtRest, all...)
	all[0].StopGracefully(t)
	all[1].StopGracefully(t)
	awaitWitness(t, "Engaged:true SingleCopy:false", all[2:]...)
	all[2].MustPut(t, "k", "1")
}

func TestWitnessThatCannotBeAdded(t *testing.T) {
	t.Parallel()
	l, file := membertest.NewCluster(t, Attach), filepath.Join(witnessDir(t), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	all := l.Bootstrap(withWitness(file), withWitness(""))
	awaitWitness(t, "not a directory", all[0])
	all[0].MustPut(t, "k", "1")
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	awaitWitness(t, witnessAtRest, all...)

	held := l.Bootstrap(withWitness(file), func(c *member.Config) { c.HoldUpgrade = true })
	<-held[0].Ready()
	awaitWitness(t, "requires feature level 1", held[0])

	three := member.Config{Witness: file, FS: vfs.NewMem(), DataDir: "data"}
	three.InitialCluster = map[string][]string{"a": nil, "b": nil, "c": nil}
	_, err := membertest.Open(three, Attach)
	if err == nil || !strings.Contains(err.Error(), "2 or 4") {
		t.Errorf("three members: %v", err)
	}
}
