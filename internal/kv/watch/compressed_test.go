package watch_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica/group"
)

func TestHistoryDecompressesOnlyWatchedValues(t *testing.T) {
	const keys, valueBytes = 50, 100_000
	m := newMember(t, watch.Options{RingBytes: 1})
	value := func(n int) string { return strings.Repeat(fmt.Sprintf("%010d", n), valueBytes/10) }
	commands := [][]byte{command.EncodeUpgrade(command.Upgrade{
		Level: level.Compression, ConfigIndex: m.MemberTable().ConfigIndex,
	})}
	for n := range keys {
		b, err := command.Encode(putRequest(fmt.Sprint(n), value(n)))
		if err != nil {
			t.Fatal(err)
		}
		commands = append(commands, command.Compress(b))
	}
	pos := m.Position()
	pos.Index++
	entry := group.Entry{Index: pos.Index, Term: pos.Term, Commands: commands}
	if err := m.Apply([]group.Entry{entry}, pos); err != nil {
		t.Fatal(err)
	}

	log := eventLog{stream: m.hub.NewStream()}
	defer log.stream.Close()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	log.stream.Create(watch.Spec{ID: 1, Key: []byte("7"), Start: 1})
	log.stream.Create(watch.Spec{ID: 2, Key: []byte("7"), Start: 1})
	log.read()
	runtime.ReadMemStats(&after)
	if len(log.events) != 2 {
		t.Fatalf("received %d events, want 2", len(log.events))
	}
	for _, e := range log.events {
		if string(e.KV.Key) != "7" || string(e.KV.Value) != value(7) {
			t.Errorf("received key %q with %d other bytes", e.KV.Key, len(e.KV.Value))
		}
	}
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > keys*valueBytes/4 {
		t.Errorf("allocated %d bytes to skip %d", allocated, keys*valueBytes)
	}
}
