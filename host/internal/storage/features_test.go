package storage

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/session"
	"github.com/kvorum/kvorum/replica/group"
)

// soleState is the state of a group with one member, without Raft.
type soleState struct {
	t *testing.T
	Machine
}

func openSoleState(t *testing.T, fs vfs.FS, open opener) soleState {
	t.Helper()
	m, err := open(fs)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	return soleState{t, m}
}

// try applies a command in an entry of term 2.
func (s soleState) try(command []byte) (session.Reply, error) {
	pos := s.Position()
	pos.Index, pos.Term = pos.Index+1, 2
	entries := []group.Entry{{Index: pos.Index, Term: 2, Local: true, Commands: [][]byte{command}}}
	if err := s.Apply(entries, pos); err != nil {
		return session.Reply{}, err
	}
	return *entries[0].Results[0].(*session.Reply), nil
}

func (s soleState) do(command []byte) session.Reply {
	s.t.Helper()
	r, err := s.try(command)
	if err != nil {
		s.t.Fatal(err)
	}
	return r
}

func eachSoleState(t *testing.T, test func(t *testing.T, state func() opener)) {
	t.Run("InMemory", func(t *testing.T) {
		test(t,
			func() opener { return inMemoryOf(&appendLog{}) })
	})
	t.Run("OnDisk", func(t *testing.T) { test(t, func() opener { return onDiskOf(appendTo) }) })
}

var toLevelOne = hoststate.UpgradeCommand(hoststate.Versions{Level: 1}, 1, time.Unix(10, 0))

func stampedCommand(seconds int64, term uint64, text string) []byte {
	return hoststate.AppendCommand(hoststate.AppendStamp(nil, time.Unix(seconds, 0), term),
		[]byte(text))
}

// TestLevelZeroStoresNoNewRecords also checks that the rise is durable at once, so that release
// 8451e20 cannot open the directory after a crash.
func TestLevelZeroStoresNoNewRecords(t *testing.T) {
	eachSoleState(t, func(t *testing.T, state func() opener) {
		fs := vfs.NewCrashableMem()
		s := openSoleState(t, fs, state())
		s.do(hoststate.AppendCommand(nil, []byte{'x'}))
		s.do(hoststate.UpgradeCommand(hoststate.Versions{Level: 1}, 7,
			time.Unix(10, 0))) // for another membership
		keys := func(s soleState) (all string) {
			_ = s.Host().Each(func(key, _ []byte) error {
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
	eachSoleState(t, func(t *testing.T, state func() opener) {
		future := hoststate.Versions{Level: hoststate.FeatureLevel + 1}
		for want, command := range map[error][]byte{
			hoststate.ErrVersion:  hoststate.UpgradeCommand(future, 1, time.Unix(10, 0)),
			hoststate.ErrDiverged: stampedCommand(10, 0, "x"),
			// release 8451e20 has skipped the upgrade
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
	eachSoleState(t, func(t *testing.T, state func() opener) {
		s := openSoleState(t, vfs.NewMem(), state())
		s.do(toLevelOne)
		for _, c := range []struct {
			command []byte
			err     error
			seconds int64
		}{
			{hoststate.AppendCommand(nil, []byte{}), nil, 10}, // proposed just before the upgrade
			{stampedCommand(30, 0, "x"), nil, 30},
			{stampedCommand(20, 0, "x"), nil, 30},
			{stampedCommand(50, 1, "fenced"), hoststate.ErrLeadershipLost, 30},
			{stampedCommand(40, 2, "x"), nil, 40},
		} {
			err := s.do(c.command).Err
			if got := s.Host().Info().Time.Unix(); err != c.err || got != c.seconds {
				t.Errorf("%x: time %d, %v; want %d, %v", c.command, got, err, c.seconds, c.err)
			}
		}
		if bytes.Contains(streamOf(t, s), []byte("fenced")) {
			t.Error("a command of another term was applied")
		}
	})
}

// TestHashIsStable pins the hash, which members of different releases compare.
func TestHashIsStable(t *testing.T) {
	s := openSoleState(t, vfs.NewMem(), onDiskOf(func(b *Batch, c []byte) ([]byte, error) {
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
	if got := hex.EncodeToString(s.Host().AppendRunning(nil)); got != "00000002cb4178002d0066ea534b4078" {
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
				e.Commands[random.IntN(3)] = hoststate.CheckpointCommand()
			}
			single = append(single, run{[]group.Entry{e}, pos})
		}
		all = []run{{pos: pos}}
		for _, r := range single {
			all[0].entries = append(all[0].entries, r.entries...)
		}
		fs, left := vfs.NewCrashableMem(), 1+random.IntN(12)
		var crashed *vfs.MemFS
		var s soleState
		d := onDiskOf(func(b *Batch, command []byte) ([]byte, error) {
			if left--; left == 0 {
				if err := s.Machine.(*Disk).current.db.Flush(); err != nil {
					t.Fatal(err)
				}
				crashed = fs.CrashClone(vfs.CrashCloneCfg{})
			}
			return appendTo(b, command)
		})
		s = openSoleState(t, fs, d)
		s.do(toLevelOne)
		replay(t, s, all)
		again := openSoleState(t, crashed, onDiskOf(appendTo))
		replay(t, again, single)
		if got, want := dump(t, again.Machine.(*Disk)),
			dump(t, s.Machine.(*Disk)); got != want {
			t.Fatalf("seed %d: after a crash\n%s\nwant\n%s", seed, got, want)
		}
	}
}
