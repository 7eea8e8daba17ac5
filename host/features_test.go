package host

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// soleState is the state of a group with one member, without Raft.
type soleState struct {
	t *testing.T
	machine
}

func openSoleState(t *testing.T, fs vfs.FS, s State) soleState {
	t.Helper()
	m, err := s.open(fs, "state", &memberTable{Peers: []Peer{{Name: "a", ID: 1, Address: "a:1"}}},
		slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	return soleState{t, m}
}

// try applies a command in an entry of term 2.
func (s soleState) try(command []byte) (reply, error) {
	pos := s.Position()
	pos.Index, pos.Term = pos.Index+1, 2
	entries := []group.Entry{{Index: pos.Index, Term: 2, Local: true, Commands: [][]byte{command}}}
	if err := s.Apply(entries, pos); err != nil {
		return reply{}, err
	}
	return *entries[0].Results[0].(*reply), nil
}

func (s soleState) do(command []byte) reply {
	s.t.Helper()
	r, err := s.try(command)
	if err != nil {
		s.t.Fatal(err)
	}
	return r
}

func eachSoleState(t *testing.T, test func(t *testing.T, state func() State)) {
	t.Run("InMemory", func(t *testing.T) { test(t, func() State { return InMemory(&appendLog{}) }) })
	t.Run("OnDisk", func(t *testing.T) { test(t, func() State { return OnDisk(appendTo) }) })
}

var toLevelOne = upgradeCommand(versions{Level: 1}, 1, time.Unix(10, 0))

func stampedCommand(seconds int64, term uint64, text string) []byte {
	return append(append(appendStamp(nil, time.Unix(seconds, 0), term), kindCommand), text...)
}

// TestLevelZeroStoresNoNewRecords also checks that the rise is durable at once, so that release
// 8451e20 cannot open the directory after a crash.
func TestLevelZeroStoresNoNewRecords(t *testing.T) {
	eachSoleState(t, func(t *testing.T, state func() State) {
		fs := vfs.NewCrashableMem()
		s := openSoleState(t, fs, state())
		s.do([]byte{kindCommand, 'x'})
		s.do(upgradeCommand(versions{Level: 1}, 7, time.Unix(10, 0))) // for another membership
		keys := func(s soleState) (all string) {
			_ = s.records().each(func(key, _ []byte) error {
				all += string(key)
				return nil
			})
			return all
		}
		if got := keys(s); got != "mn" || bytes.Contains(streamOf(t, s), []byte("\x02hc")) {
			t.Errorf("level 0 has the records %q in %q", got, streamOf(t, s))
		}
		s.do(toLevelOne)
		if got := keys(openSoleState(t, fs.CrashClone(vfs.CrashCloneCfg{}), state())); got != "mfcn" {
			t.Errorf("after a crash, level 1 has the records %q", got)
		}
	})
}

func TestUnsupportedCommandsHalt(t *testing.T) {
	eachSoleState(t, func(t *testing.T, state func() State) {
		for want, command := range map[error][]byte{
			ErrVersion:  upgradeCommand(versions{Level: featureLevel + 1}, 1, time.Unix(10, 0)),
			ErrDiverged: stampedCommand(10, 0, "x"), // release 8451e20 has skipped the upgrade
		} {
			fs := vfs.NewMem()
			s := openSoleState(t, fs, state())
			if _, err := s.try(command); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
			_, _ = s.Flush(), s.Close()
			if at := openSoleState(t, fs, state()).Position().Index; at != 1 {
				t.Errorf("%v: the state was stored at index %d", want, at)
			}
		}
	})
}

func TestStampOrdersTimeAndFencesTerm(t *testing.T) {
	eachSoleState(t, func(t *testing.T, state func() State) {
		s := openSoleState(t, vfs.NewMem(), state())
		s.do(toLevelOne)
		for _, c := range []struct {
			command []byte
			err     error
			seconds int64
		}{
			{[]byte{kindCommand}, nil, 10}, // proposed just before the upgrade
			{stampedCommand(30, 0, "x"), nil, 30},
			{stampedCommand(20, 0, "x"), nil, 30},
			{stampedCommand(50, 1, "fenced"), ErrLeadershipLost, 30},
			{stampedCommand(40, 2, "x"), nil, 40},
		} {
			err := s.do(c.command).err
			if got := s.records().info().Time.Unix(); err != c.err || got != c.seconds {
				t.Errorf("%x: time %d, %v; want %d, %v", c.command, got, err, c.seconds, c.err)
			}
		}
		if bytes.Contains(streamOf(t, s), []byte("fenced")) {
			t.Error("a command of another term was applied")
		}
	})
}

// TestPeerOfRelease8451e20 checks that a peer without an announcement prevents the upgrade, and is
// rejected after it.
func TestPeerOfRelease8451e20(t *testing.T) {
	s := openSoleState(t, vfs.NewMem(), InMemory(&appendLog{}))
	m := &Member{id: 2, state: s.machine, started: make(chan struct{})}
	m.replica = new(replica.Member) // not called
	close(m.started)
	greet := func(g transport.Greeting, wantErr error, wantUpgrade bool) {
		t.Helper()
		g.From = 1
		err := m.admitSupported(g)
		_, upgrade := m.commonSupport([]MemberID{1, 2})
		if !errors.Is(err, wantErr) || upgrade != wantUpgrade {
			t.Errorf("%+v: %v, upgrade %t; want %v, %t", g, err, upgrade, wantErr, wantUpgrade)
		}
	}
	current := transport.Greeting{Began: "level=1 version=0 hold=false"}
	greet(current, nil, true)
	greet(transport.Greeting{}, nil, false) // rolled back
	if b, err := m.stamp(t.Context(), nil); err != nil || len(b) > 0 {
		t.Errorf("a command at level 0 has the prefix %x: %v", b, err)
	}
	if _, err := m.stamp(m.withTerm(t.Context(), 2), nil); !errors.Is(err, ErrUpgradePending) {
		t.Errorf("a term-fenced command at level 0: %v", err)
	}
	s.do(toLevelOne)
	greet(transport.Greeting{Again: true}, ErrVersion, false)
	greet(transport.Greeting{}, ErrVersion, false)
	greet(current, nil, false)
	greet(transport.Greeting{Again: true}, nil, false)
}

// TestHashIsStable pins the hash, which members of different releases compare.
func TestHashIsStable(t *testing.T) {
	s := openSoleState(t, vfs.NewMem(), OnDisk(func(b *Batch, c []byte) ([]byte, error) {
		for key := range map[string]bool{"a": true, "b": true, "c": true} { // in any order
			b.Set([]byte(key), c)
		}
		b.Delete([]byte("d"))
		b.DeleteRange([]byte("e"), nil)
		return appendTo(b, c)
	}))
	for _, c := range [][]byte{toLevelOne, stampedCommand(11, 0, "k=v"), stampedCommand(12, 0, "k=!")} {
		s.do(c)
	}
	if got := hex.EncodeToString(s.records().running.append(nil)); got != "00000002cb4178002d0066ea534b4078" {
		t.Errorf("the running record is %s", got)
	}
}

// TestClockAndHashSurviveCrashInBatch flushes Pebble at a random command of one batch of entries.
func TestClockAndHashSurviveCrashInBatch(t *testing.T) {
	random := rand.New(rand.NewPCG(7, 8))
	for seed := range 15 {
		var all, single []run
		pos := group.Position{Index: 2, Term: 2, ConfigIndex: 1}
		for range 6 {
			pos.Index++
			e := group.Entry{Index: pos.Index, Term: 2}
			for range 3 {
				e.Commands = append(e.Commands, stampedCommand(random.Int64N(100), 0,
					fmt.Sprintf("k=%c", "ab!"[random.IntN(3)])))
			}
			if random.IntN(3) == 0 {
				e.Commands[random.IntN(3)] = []byte{kindCheckpoint}
			}
			single = append(single, run{[]group.Entry{e}, pos})
		}
		all = []run{{pos: pos}}
		for _, r := range single {
			all[0].entries = append(all[0].entries, r.entries...)
		}
		fs, left := vfs.NewCrashableMem(), 1+random.IntN(12)
		var crashed *vfs.MemFS
		var d *Disk
		d = OnDisk(func(b *Batch, command []byte) ([]byte, error) {
			if left--; left == 0 {
				if err := d.m.Load().current.db.Flush(); err != nil {
					t.Fatal(err)
				}
				crashed = fs.CrashClone(vfs.CrashCloneCfg{})
			}
			return appendTo(b, command)
		})
		s := openSoleState(t, fs, d)
		s.do(toLevelOne)
		replay(t, s, all)
		again := openSoleState(t, crashed, OnDisk(appendTo))
		replay(t, again, single)
		if got, want := dump(t, again.machine.(*onDisk)),
			dump(t, s.machine.(*onDisk)); got != want {
			t.Fatalf("seed %d: after a crash\n%s\nwant\n%s", seed, got, want)
		}
	}
}

// observedLog calls onSnapshot in Snapshot.
type observedLog struct {
	appendLog
	onSnapshot func()
}

func (s *observedLog) Snapshot(w io.Writer) error {
	s.onSnapshot()
	return s.appendLog.Snapshot(w)
}

func TestSnapshotWaitsForReaders(t *testing.T) {
	var called atomic.Bool
	state := InMemory(&observedLog{onSnapshot: func() { called.Store(true) }}).(*inMemory)
	s := openSoleState(t, vfs.NewMem(), state)
	for _, snapshot := range []func(){func() { _ = s.Flush() }, func() { _, _ = s.View() }} {
		called.Store(false)
		var wg sync.WaitGroup
		s.read(func() {
			wg.Go(snapshot)
			for !called.Load() && state.snapshotMu.TryRLock() { // until the snapshot waits
				state.snapshotMu.RUnlock()
				runtime.Gosched()
			}
			if s.Position(); called.Load() { // Position must not wait for the snapshot
				t.Error("Snapshot was called during a read")
			}
		})
		wg.Wait()
	}
}

// capturingLog calls onWrite before it writes a captured snapshot.
type capturingLog struct {
	appendLog
	onWrite func()
}

func (s *capturingLog) CaptureSnapshot() func(io.Writer) error {
	captured := appendLog{slices.Clone(s.text)}
	return func(w io.Writer) error {
		s.onWrite()
		return captured.Snapshot(w)
	}
}

func TestCapturedSnapshotBlocksNothing(t *testing.T) {
	fs, app := vfs.NewMem(), &capturingLog{onWrite: func() {}}
	s := openSoleState(t, fs, InMemory(app))
	s.do([]byte{kindCommand, '1'})
	app.onWrite = func() {
		s.do([]byte{kindCommand, '2'})
		s.do([]byte{kindOpen})
		s.read(func() {})
	}
	if err := s.Flush(); err != nil || string(app.text) != "12" {
		t.Fatalf("the state is %q: %v", app.text, err)
	}
	restored := &appendLog{}
	again := openSoleState(t, fs, InMemory(restored))
	at, sessions := again.Position().Index, len(again.records().sessions.byID)
	if string(restored.text) != "1" || at != 2 || sessions != 0 {
		t.Errorf("the snapshot has %q and %d sessions at index %d", restored.text, sessions, at)
	}
}

// FuzzFeatures passes arbitrary input to the decoders of feature level 1.
func FuzzFeatures(f *testing.F) {
	f.Add(toLevelOne)
	f.Add(stampedCommand(1, 2, "x"))
	f.Add(reportCommand(&checkpoint{Index: 1}, 1, 5, true))
	f.Add((&features{versions{Level: 1}, &checkpoint{Index: 1}}).encode())
	f.Add([]byte(support{versions{1, 2}, true}.encode()))
	f.Fuzz(func(t *testing.T, data []byte) {
		if s := decodeSupport(string(data)); decodeSupport(s.encode()) != s {
			t.Errorf("%+v does not survive encoding", s)
		}
		decodeDone(data, 1)
		l := newHostState(&memberTable{versions: versions{Level: 1}})
		l.entry = entryInfo{1, 2, &group.Position{
			ConfigIndex: 1, Config: group.Configuration{Voters: []MemberID{1, 2}},
		}}
		_, _ = l.load(featuresKey, data), l.load(runningKey, data)
		for _, command := range [][]byte{{kindCheckpoint}, data} {
			l.apply(command, func([]byte) reply { return reply{} })
		}
	})
}
