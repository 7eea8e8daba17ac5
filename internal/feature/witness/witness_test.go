package member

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

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// bootstrap starts a new cluster with one member for each configuration function.
func (l *live) bootstrap(configure ...func(*Config)) (all []*liveMember) {
	initial, configs := map[string][]string{}, []Config{}
	for _, f := range configure {
		listener, url := l.listen()
		cfg := l.config(listener)
		cfg.InitialCluster, initial[cfg.Name] = initial, []string{url}
		f(&cfg)
		configs = append(configs, cfg)
	}
	for _, cfg := range configs {
		all = append(all, l.open(cfg))
	}
	return all
}

// stopGracefully stops a member once another member is the leader. On a slow machine, a leader or
// a candidate may have engaged the witness at any time, and the other members could then not take
// over.
func (m *liveMember) stopGracefully(t *testing.T) {
	t.Helper()
	waitFor(t, "another member is the leader", func() bool {
		err := m.Cluster.HandOver(t.Context())
		leader := m.Local.Engine.Leadership().Leader
		return err == nil && leader != 0 && leader != m.Local.ID()
	})
	_ = m.Close()
}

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
	waitFor(t, "delete "+dir, func() bool { return os.RemoveAll(dir) == nil })
}

func (l *live) reopen(m *liveMember) *liveMember {
	_ = m.Close()
	m.cfg.PeerListeners = []net.Listener{l.listenAt(m.cfg.PeerListeners[0].Addr().String())}
	return l.open(m.cfg)
}

func withWitness(location string) func(*Config) {
	return func(c *Config) { c.Witness = location }
}

// awaitWitness waits until the members' status of the witness contains want.
func awaitWitness(t *testing.T, want string, members ...*liveMember) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, m := range members {
		for !strings.Contains(fmt.Sprintf("%+v", m.Witness.View()), want) {
			if !wait.For(ctx, 10*time.Millisecond) {
				t.Fatalf("%s reports %+v, want %q", m.cfg.Name, m.Witness.View(), want)
			}
		}
	}
}

const witnessAtRest = "State:healthy Engaged:false SingleCopy:false"

func (m *liveMember) changeWitness(
	t *testing.T, action memberspb.WitnessChangeRequest_Action, location, rejection string,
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
	l := &live{t: t}
	all := l.bootstrap(withWitness(witnessDir(t)), withWitness(""))
	a, b := all[0], all[1]
	awaitWitness(t, witnessAtRest, a, b)
	list, err := b.Cluster.MemberList(t.Context(), &pb.MemberListRequest{})
	if err != nil || len(list.Members) != 2 {
		t.Fatalf("members: %v, %v", list, err)
	}
	a.stopGracefully(t)
	awaitWitness(t, "SingleCopy:true", b)
	b.mustPut(t, "k", "1")
	if view := b.Monitor.View(t.Context()); !view.Health.Serving || !view.Witness.SingleCopy {
		t.Errorf("with one member down: %+v", view)
	}
	waitFor(t, "the status shows the lost connection", func() bool {
		status, err := b.Monitor.Status(t.Context(), &pb.StatusRequest{})
		return err == nil && len(memberspb.DisconnectedOf(status)) == 1
	})
	b.changeWitness(t, memberspb.WitnessChangeRequest_REMOVE, "", "would lose its quorum")

	_ = b.Close()
	a = l.reopen(a)
	awaitWitness(t, "WaitsFor:m2", a)
	_ = a.Close()
	b = l.reopen(b)
	<-b.Ready()
	b.mustPut(t, "k", "2")
	a = l.reopen(a)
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
	l, first, second := &live{t: t}, witnessDir(t), witnessDir(t)
	all := l.bootstrap(withWitness(first), withWitness(first))
	a, b := all[0], all[1]
	awaitWitness(t, witnessAtRest, a, b)
	// Both members may have tried to add the witness. A change waits for the member's own attempt,
	// which would otherwise still write to the directory while it is deleted below.
	for _, m := range all {
		m.changeWitness(t, add, second, "already has a witness")
	}
	a.changeWitness(t, replace, "relative", "relative path")
	a.changeWitness(t, replace, "/"+strings.Repeat("x", 2048), "the maximum is 2048")
	a.changeWitness(t, replace, "s3://key:secret@bucket/x", "must not contain")
	a.changeWitness(t, 0, second, "unknown action")

	removeWitnessDir(t, first)
	awaitWitness(t, "State:missing", a, b)
	a.mustPut(t, "k", "1")
	b.changeWitness(t, replace, second, "")
	awaitWitness(t, "Location:"+second+" State:healthy", a, b)
	awaitWitness(t, "update the flag", a, b)

	a.changeWitness(t, remove, "", "")
	a.changeWitness(t, remove, "", "has no witness")
	a = l.reopen(a)
	<-a.Ready()
	awaitWitness(t, "State:removed", a, b)
	if _, err := os.Stat(first); err == nil {
		t.Error("the flag recreated the witness")
	}
	a.changeWitness(t, add, first, "")
	awaitWitness(t, witnessAtRest, a, b)
}

// TestWitnessFollowsTheNumberOfVoters grows a cluster to two members, and removes a dead one.
func TestWitnessFollowsTheNumberOfVoters(t *testing.T) {
	t.Parallel()
	l, location := &live{t: t}, witnessDir(t)
	a := l.bootstrap(withWitness(location))[0]
	<-a.Ready()
	for range 2 {
		awaitWitness(t, "State:suspended", a)
		listener, url := l.listen()
		added, err := a.Cluster.MemberAdd(t.Context(),
			&pb.MemberAddRequest{PeerURLs: []string{url}})
		if err != nil {
			t.Fatal(err)
		}
		b := l.join(a, group.MemberID(added.Member.ID), listener, url)
		awaitWitness(t, witnessAtRest, a, b)
		b.stopGracefully(t)
		awaitWitness(t, "SingleCopy:true", a)
		table, err := a.Cluster.Manager.Remove(t.Context(), b.Local.ID())
		if err != nil || table.Config.Witness != 0 {
			t.Fatalf("after the removal: %+v, %v", table.Config, err)
		}
		a.mustPut(t, "k", "1")
	}
	if records, _ := filepath.Glob(filepath.Join(location, "*")); len(records) < 2 {
		t.Errorf("a witness was reused: %v", records)
	}
}

// TestWitnessPrecedesTheFirstWrite also forces a new cluster, which must not depend on the witness.
func TestWitnessPrecedesTheFirstWrite(t *testing.T) {
	t.Parallel()
	l, flag := &live{t: t}, withWitness(witnessDir(t))
	all := l.bootstrap(flag, flag)
	a := all[0]
	for put := (&pb.PutRequest{Key: []byte("k")}); ; {
		if _, err := a.Keys.Put(t.Context(), put); err == nil {
			break
		}
	}
	if a.Local.Setup.Delays(auth.Caller{}) {
		t.Errorf("a write succeeded during the setup: %+v", a.Witness.View())
	}
	awaitWitness(t, witnessAtRest, all...)
	_, _ = a.Close(), all[1].Close()
	a.cfg.ForceNewCluster = true
	removeWitnessDir(t, a.cfg.Witness)
	a = l.reopen(a)
	<-a.Ready()
	a.mustPut(t, "k", "1")
	awaitWitness(t, "State:suspended", a)
}

// TestWitnessIsFencedByForceNewCluster forces a new cluster without the member that has engaged
// the witness, which could otherwise resume alone.
func TestWitnessIsFencedByForceNewCluster(t *testing.T) {
	t.Parallel()
	l, flag := &live{t: t}, withWitness(witnessDir(t))
	all := l.bootstrap(flag, flag)
	a, b := all[0], all[1]
	awaitWitness(t, witnessAtRest, a, b)
	b.stopGracefully(t)
	awaitWitness(t, "SingleCopy:true", a)
	_ = a.Close()
	b.cfg.ForceNewCluster = true
	b = l.reopen(b)
	<-b.Ready()
	b.mustPut(t, "k", "1")
	_ = b.Close()
	a = l.reopen(a)
	awaitWitness(t, "fenced by a forced new cluster", a)

	_ = a.Close()
	a.cfg.ForceNewCluster = true
	a.cfg.PeerListeners = []net.Listener{l.listenAt(a.cfg.PeerListeners[0].Addr().String())}
	if second, err := Open(a.cfg); !errors.Is(err, witnessctl.ErrFenced) {
		t.Errorf("a second forced new cluster: %v", err)
		if err == nil {
			_ = second.Close()
		}
	}
}

func TestWitnessSurvivesOneOfTwoSites(t *testing.T) {
	t.Parallel()
	flag := withWitness(witnessDir(t))
	all := (&live{t: t}).bootstrap(flag, flag, flag, flag)
	awaitWitness(t, witnessAtRest, all...)
	all[0].stopGracefully(t)
	all[1].stopGracefully(t)
	awaitWitness(t, "Engaged:true SingleCopy:false", all[2:]...)
	all[2].mustPut(t, "k", "1")
}

func TestWitnessThatCannotBeAdded(t *testing.T) {
	t.Parallel()
	l, file := &live{t: t}, filepath.Join(witnessDir(t), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	all := l.bootstrap(withWitness(file), withWitness(""))
	awaitWitness(t, "not a directory", all[0])
	all[0].mustPut(t, "k", "1")
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	awaitWitness(t, witnessAtRest, all...)

	held := l.bootstrap(withWitness(file), func(c *Config) { c.HoldUpgrade = true })
	<-held[0].Ready()
	awaitWitness(t, "requires feature level 1", held[0])

	three := Config{Witness: file}
	three.InitialCluster = map[string][]string{"a": nil, "b": nil, "c": nil}
	if err := three.validate(true); err == nil || !strings.Contains(err.Error(), "2 or 4") {
		t.Errorf("three members: %v", err)
	}
}
