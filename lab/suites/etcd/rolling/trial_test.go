package rolling

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/lab/harness"
)

// TestRollback returns to etcd from each phase before the cutover. The last phase is held by
// --hold-upgrade.
func TestRollback(t *testing.T) {
	forVersions(t, "3.5", func(t *testing.T, version string) {
		for replaced := 1; replaced <= 3; replaced++ {
			for i, after := range []string{"stop", "kill", "checkpoint", "snapshot"} {
				if !*all && (replaced != 2 || after != "kill") {
					continue
				}
				t.Run(fmt.Sprintf("replaced=%d/%s", replaced, after), func(t *testing.T) {
					t.Parallel()
					secure := (replaced+i)%2 == 0
					s := setup{version: version, size: 3, tls: secure, auth: secure}
					rollBack(startEtcd(t, s).observe(), replaced, after)
				})
			}
		}
	})
}

func rollBack(o *observer, replaced int, after string) {
	members := o.Members[:replaced]
	for i, m := range members {
		o.restart(m, "kvorum", "--hold-upgrade")
		o.waitWrites(15)
		if i == 0 && after == "snapshot" {
			o.sendSnapshot(m)
		}
	}
	if after == "checkpoint" {
		o.waitCheckpoint(members[0])
	}
	for _, m := range members {
		if after == "stop" {
			o.restart(m, o.version)
		} else {
			o.during(func() {
				must(o.T, m.Kill())
				o.start(m, o.version)
			})
			o.AwaitServing(m)
		}
		o.waitWrites(15)
	}
	o.expectStatus("not-started", "possible")
	// The directory must also be fit for a second attempt, and for a second rollback.
	o.restart(members[0], "kvorum")
	o.expectStatus("following", "possible")
	o.restart(members[0], o.version)
	o.finish()
}

// waitCheckpoint waits until a Kvorum member has rewritten etcd's database.
func (o *observer) waitCheckpoint(m *member) {
	o.T.Helper()
	path := filepath.Join(m.Dir, "member", "snap", "db")
	before, err := os.Stat(path)
	must(o.T, err)
	o.Until(m.Name+" writes a checkpoint", func(ctx context.Context) error {
		// A checkpoint follows 64 MiB of log. A branch that is not taken fills only the log.
		large := clientv3.OpPut("filler", strings.Repeat("x", 1<<20))
		_, err := m.Etcd().Txn(ctx).Else(large).Commit()
		if now, _ := os.Stat(path); now != nil && now.ModTime().After(before.ModTime()) {
			return nil
		}
		return errors.Join(err, errors.New("the database has not changed"))
	})
}

// fill appends n entries to the log.
func (o *observer) fill(ctx context.Context, via *member, n int) error {
	client, errs := via.Etcd(), make(chan error)
	for range n {
		go func() {
			_, err := client.Put(ctx, "filler", "x")
			errs <- err
		}()
	}
	var err error
	for range n {
		err = errors.Join(err, <-errs)
	}
	return err
}

// sendSnapshot stops a member until etcd has discarded the entries that it lacks. It may need
// several attempts, because etcd keeps its log for 30 s after it has sent an earlier snapshot.
func (o *observer) sendSnapshot(m *member) {
	o.T.Helper()
	const installed = "installed a snapshot from the leader"
	before := logCount(m, installed)
	for began := time.Now(); logCount(m, installed) == before; {
		if time.Since(began) > *stepMax {
			o.T.Fatalf("%s keeps catching up without a snapshot", m.Name)
		}
		o.stop(m)
		leader := o.Leader()
		for range (snapshotCount+catchUpEntries)/50 + 1 {
			o.Until("the log grows", func(ctx context.Context) error {
				return o.fill(ctx, leader, 50)
			})
		}
		must(o.T, m.Start())
		o.AwaitServing(m)
	}
}

// TestLaggingMemberAcceptsSnapshot also checks that the snapshot carries changes of users and
// leases, and that the member can cut over afterward.
func TestLaggingMemberAcceptsSnapshot(t *testing.T) {
	forVersions(t, "3.7", func(t *testing.T, version string) {
		o := startEtcd(t, setup{version: version, size: 3, tls: true, auth: true}).observe()
		m, client := o.Members[0], o.Members[1].Etcd()
		o.restart(m, "kvorum")
		o.stop(m)
		o.Until("a user and a lease are added", func(ctx context.Context) error {
			_, _ = client.UserDelete(ctx, "late") // an earlier attempt may have added it
			_, err := client.UserAdd(ctx, "late", password)
			if err != nil {
				return err
			}
			lease, err := client.Grant(ctx, 3600)
			if err == nil {
				_, err = client.Put(ctx, "leased", "x", clientv3.WithLease(lease.ID))
			}
			return err
		})
		o.sendSnapshot(m)
		o.expectStatus("following", "possible")
		for _, other := range o.Others(m) {
			o.restart(other, "kvorum")
		}
		o.expectStatus("complete", "impossible")
		o.finish()
	})
}

// TestLossOfAnyMember kills each member in turn while one of three runs Kvorum.
func TestLossOfAnyMember(t *testing.T) {
	forVersions(t, "3.6", func(t *testing.T, version string) {
		o := startEtcd(t, setup{version: version, size: 3}).observe()
		kvorum := o.Members[0]
		o.restart(kvorum, "kvorum")
		for _, m := range o.Members {
			o.logf("killing %s; %s leads", m.Name, o.Leader().Name)
			must(t, m.Kill())
			o.waitWrites(30)
			must(t, m.Start())
			o.AwaitServing(m)
		}

		// Lose the leader when only the Kvorum member has the newest entries.
		var leader, behind *member
		o.Until("etcd leads", func(context.Context) error {
			if leader = o.Leader(); leader == kvorum {
				return errors.New("the Kvorum member leads")
			}
			return nil
		})
		if behind = o.Members[1]; behind == leader {
			behind = o.Members[2]
		}
		must(t, behind.Kill())
		o.waitWrites(30)
		o.during(func() {
			must(t, leader.Kill())
			must(t, behind.Start())
			must(t, behind.Printed(o.Ctx))
		})
		o.AwaitServing(behind, kvorum)
		o.waitWrites(30)
		must(t, leader.Start())
		o.expectStatus("following", "possible")
		o.finish()
	})
}

// TestLearnerTrial adds a Kvorum learner, sends clients to it, starts etcd on the directory that it
// created, and removes it.
func TestLearnerTrial(t *testing.T) {
	forVersions(t, "", func(t *testing.T, version string) {
		s := setup{version: version, size: 3, tls: true, auth: true, movingClients: true}
		o := startEtcd(t, s).observe()
		trial := o.add("", o.Members, true)
		o.AwaitServing(trial)
		o.forwards[0].target.Store(&trial.Client)
		o.restart(o.Members[0], version) // its clients reconnect to the learner
		o.waitWrites(100)
		o.expectStatus("following", "possible")
		o.forwards[0].target.Store(&o.Members[0].Client)
		o.stop(trial)
		o.start(trial, version)
		o.Members = append(o.Members, trial)
		o.promote(trial)
		o.finish()
	})
}

// TestRollbackAfterCutover checks that "kvorum rollback-to-etcd" keeps the writes that were
// accepted before the cutover, and only those.
func TestRollbackAfterCutover(t *testing.T) {
	forVersions(t, "", func(t *testing.T, version string) {
		c := startEtcd(t, setup{version: version, size: 3})
		put := func(m *member, key string) {
			c.Until(key+" is written", func(ctx context.Context) error {
				_, err := m.Etcd().Put(ctx, key, "")
				return err
			})
		}
		for _, m := range c.Members {
			put(c.Members[0], "before/"+m.Name)
			c.restart(m, "kvorum")
		}
		c.expectStatus("complete", "impossible")
		put(c.Members[0], "after")
		c.stop(c.Members[0])
		put(c.Members[1], "after")
		kvorum := harness.Program(t, "kvorum")
		out, err := c.Run(kvorum, "rollback-to-etcd", c.Members[0].Dir)
		if err == nil || !strings.Contains(out.Stdout+out.Stderr, "has a quorum") {
			t.Fatalf("rolled back a single member: %v: %s", err, out)
		}
		for _, m := range c.Members[1:] {
			c.stop(m)
		}
		for _, m := range c.Members {
			ok(c.Run(kvorum, "rollback-to-etcd", m.Dir))(t)
			c.start(m, version)
		}
		c.AwaitServing(c.Members...)
		for _, m := range c.Members {
			resp, err := m.Etcd().Get(c.Ctx, "", clientv3.WithPrefix())
			must(t, err)
			if len(resp.Kvs) != 3 || string(resp.Kvs[0].Key) != "before/m1" {
				t.Errorf("%s has %v", m.Name, resp.Kvs)
			}
		}
	})
}

// TestSnapshotAfterCutover restores a snapshot of a migrated member, and starts the original etcd.
func TestSnapshotAfterCutover(t *testing.T) {
	forVersions(t, "", func(t *testing.T, version string) {
		c := startEtcd(t, setup{version: version, size: 1})
		m, file := c.Members[0], filepath.Join(c.Dir, "backup.db")
		c.restart(m, "kvorum")
		c.expectStatus("complete", "impossible")
		ok(m.Etcd().Put(c.Ctx, "after", ""))(t)
		ok(c.Kvorum("snapshot", "save", file))(t)
		c.stop(m)
		c.Wipe(m)
		restore := []string{harness.Program(t, "etcdutl"), "snapshot", "restore", file}
		ok(c.Run(append(restore, m.IdentityArgs()...)...))(t)
		c.start(m, version)
		c.AwaitServing(m)
		if ok(m.Etcd().Get(c.Ctx, "after"))(t).Count != 1 {
			t.Error("the write after the cutover is missing")
		}
	})
}
