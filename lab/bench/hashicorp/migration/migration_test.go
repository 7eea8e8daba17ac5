package main

import (
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hosttest"
)

// oldStore is the state machine before the migration.
type oldStore struct {
	mu     sync.Mutex
	values map[string]string
}

func (s *oldStore) Apply(entry *raft.Log) any {
	var c command
	if err := json.Unmarshal(entry.Data, &c); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	previous := s.values[c.Key]
	s.values[c.Key] = c.Value
	return previous
}

func (s *oldStore) Snapshot() (raft.FSMSnapshot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return oldSnapshot(maps.Clone(s.values)), nil
}

func (s *oldStore) Restore(r io.ReadCloser) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.values)
	return json.NewDecoder(r).Decode(&s.values)
}

type oldSnapshot map[string]string

func (s oldSnapshot) Persist(sink raft.SnapshotSink) error {
	if err := json.NewEncoder(sink).Encode(s); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

func (oldSnapshot) Release() {}

// export writes the state of a hashicorp/raft cluster to w. Call it on the leader.
func export(r *raft.Raft, w io.Writer) error {
	if err := r.Barrier(0).Error(); err != nil {
		return err
	}
	snapshot := r.Snapshot()
	if err := snapshot.Error(); err != nil {
		return err
	}
	_, data, err := snapshot.Open()
	if err != nil {
		return err
	}
	defer data.Close()
	_, err = io.Copy(w, data)
	return err
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// runOldCluster writes two keys, of which only one is in a regular snapshot, and exports them.
func runOldCluster(t *testing.T, path string) {
	cfg, logs := raft.DefaultConfig(), raft.NewInmemStore()
	cfg.LocalID, cfg.LogOutput = "old", t.Output()
	snapshots, err := raft.NewFileSnapshotStore(t.TempDir(), 2, t.Output())
	must(t, err)
	address, transport := raft.NewInmemTransport("")
	r, err := raft.NewRaft(cfg, &oldStore{values: map[string]string{}}, logs, logs, snapshots,
		transport)
	must(t, err)
	defer func() { must(t, r.Shutdown().Error()) }()
	servers := []raft.Server{{ID: cfg.LocalID, Address: address}}
	must(t, r.BootstrapCluster(raft.Configuration{Servers: servers}).Error())
	<-r.LeaderCh()
	must(t, r.Apply([]byte(`{"Key": "x", "Value": "1"}`), 0).Error())
	must(t, r.Snapshot().Error())
	must(t, r.Apply([]byte(`{"Key": "y", "Value": "2"}`), 0).Error())
	f, err := os.Create(path)
	must(t, err)
	must(t, errors.Join(export(r, f), f.Close()))
}

func TestDataComesAcross(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "final.snapshot")
		runOldCluster(t, path)
		g := hosttest.Start(t, func() host.Config {
			state, err := newState(path)
			must(t, err)
			return host.Config{State: state}
		})
		previous, err := g.Client().Propose(t.Context(), []byte(`{"Key": "x", "Value": "3"}`))
		if err != nil || string(previous) != "1" {
			t.Fatalf("x was %q, %v", previous, err)
		}
		g.Restart("a") // --import does not set the data back
		path = ""      // and later starts do not need it
		g.Crash("b")
		g.Restart("b")
		g.Wipe("c")
		g.Restart("c")
		for _, name := range []string{"a", "b", "c"} {
			must(t, g.Member(name).WaitReady(t.Context()))
			for key, want := range map[string]string{"x": "3", "y": "2"} {
				got, err := g.Member(name).Query(t.Context(), []byte(key))
				if err != nil || string(got) != want {
					t.Errorf("%s on %s is %q, %v; want %q", key, name, got, err, want)
				}
			}
		}
	})
}

func TestGuideShowsTheTestedExport(t *testing.T) {
	guide, err := os.ReadFile("../../../../docs/guides/from-hashicorp-raft.md")
	must(t, err)
	source, err := os.ReadFile("migration_test.go")
	must(t, err)
	_, block, _ := strings.Cut(string(guide), "```go\n")
	block, _, _ = strings.Cut(block, "```")
	if block == "" || !strings.Contains(string(source), block) {
		t.Errorf("the guide's code differs from export:\n%s", block)
	}
}
