package replica

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"io"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/replica/group"
)

func memoryState(t *testing.T, fs vfs.FS) (DurableStateMachine, *counter) {
	t.Helper()
	c := &counter{}
	m, err := InMemory(fs, "state", []MemberID{1, 2}, c)
	if err != nil {
		t.Fatal(err)
	}
	return m, c
}

func apply(t *testing.T, m DurableStateMachine, command string) {
	t.Helper()
	pos := m.Position()
	pos.Index++
	if err := m.Apply([]group.Entry{
		{Index: pos.Index, Term: pos.Term, Commands: [][]byte{[]byte(command)}},
	}, pos); err != nil {
		t.Fatal(err)
	}
}

// After a crash, the state and position are those of the last flush.
func TestInMemoryCrash(t *testing.T) {
	fs := vfs.NewCrashableMem()
	m, _ := memoryState(t, fs)
	apply(t, m, "5")
	if err := m.Flush(); err != nil {
		t.Fatal(err)
	}
	if m.DurableIndex() != 2 {
		t.Fatalf("durable up to %d after a flush at 2", m.DurableIndex())
	}
	apply(t, m, "7")
	if m.DurableIndex() != 2 {
		t.Fatalf("durable up to %d without a flush", m.DurableIndex())
	}
	back, c := memoryState(t, fs.CrashClone(vfs.CrashCloneCfg{}))
	if c.Sum != 5 || back.Position().Index != 2 || len(back.Position().Config.Voters) != 2 {
		t.Errorf("recovered %+v at %+v", c, back.Position())
	}
}

func TestInMemoryStageAndInstall(t *testing.T) {
	from, _ := memoryState(t, vfs.NewMem())
	for range 3 {
		apply(t, from, "10")
	}
	v, err := from.View()
	if err != nil {
		t.Fatal(err)
	}
	apply(t, from, "1000") // after the view
	var stream bytes.Buffer
	if _, err := v.WriteTo(&stream); err != nil {
		t.Fatal(err)
	}
	fs := vfs.NewCrashableMem()
	to, c := memoryState(t, fs)
	if err := to.Install(v.Position()); !errors.Is(err, group.ErrNotStaged) {
		t.Errorf("Install without a staged snapshot: %v", err)
	}
	if err := to.Stage(v.Position(), bytes.NewReader(stream.Bytes())); err != nil {
		t.Fatal(err)
	}
	if c.Sum != 0 {
		t.Error("staging changed the state")
	}
	wrong := v.Position()
	wrong.Index++
	if err := to.Install(wrong); !errors.Is(err, group.ErrNotStaged) {
		t.Errorf("installed at a position that is not the staged one: %v", err)
	}
	if err := to.Install(v.Position()); err != nil {
		t.Fatal(err)
	}
	if c.Sum != 30 || to.Position().Index != 4 || to.DurableIndex() != 4 {
		t.Errorf("installed %+v at %+v, durable %d", c, to.Position(), to.DurableIndex())
	}
	if _, c := memoryState(t, fs.CrashClone(vfs.CrashCloneCfg{})); c.Sum != 30 {
		t.Errorf("after a crash the sum is %d", c.Sum)
	}
}

// interrupted calls a function before the next rename.
type interrupted struct {
	vfs.FS
	by func()
}

func (i *interrupted) Rename(from, to string) error {
	if by := i.by; by != nil {
		i.by = nil
		by()
	}
	return i.FS.Rename(from, to)
}

// TestInMemoryStageDuringFlush stages a snapshot while the state file is being replaced.
func TestInMemoryStageDuringFlush(t *testing.T) {
	from, _ := memoryState(t, vfs.NewMem())
	for range 3 {
		apply(t, from, "10")
	}
	v, err := from.View()
	if err != nil {
		t.Fatal(err)
	}
	fs := &interrupted{FS: vfs.NewMem()}
	to, _ := memoryState(t, fs)
	apply(t, to, "5")
	fs.by = func() {
		var stream bytes.Buffer
		if _, err := v.WriteTo(&stream); err != nil {
			t.Fatal(err)
		}
		if err := to.Stage(v.Position(), &stream); err != nil {
			t.Fatal(err)
		}
	}
	if err := to.Flush(); err != nil {
		t.Fatal(err)
	}
	back, c := memoryState(t, fs)
	if c.Sum != 5 {
		t.Errorf("the file has %d", c.Sum)
	}
	if err := back.Install(v.Position()); err != nil || c.Sum != 30 {
		t.Errorf("installed %d: %v", c.Sum, err)
	}
}

// The snapshot format is persistent, and truncated or corrupt input is rejected.
func TestInMemoryFormat(t *testing.T) {
	var b bytes.Buffer
	v := &memoryView{pos: group.Position{Index: 3, Term: 2}, state: []byte("hi")}
	if _, err := v.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	const golden = "6b766f726d656d310000000a0203020000000000000000000000000000026869965365bf"
	if got := hex.EncodeToString(b.Bytes()); got != golden {
		t.Errorf("wrote %s", got)
	}
	pos, state, err := decodeMemory(bytes.NewReader(b.Bytes()))
	if err != nil || pos.Index != 3 || string(state) != "hi" {
		t.Errorf("decoded as %+v %q %v", pos, state, err)
	}
	for i := range b.Len() {
		if _, _, err := decodeMemory(bytes.NewReader(b.Bytes()[:i])); !errors.Is(err,
			group.ErrMalformed) {
			t.Errorf("cut to %d bytes: %v", i, err)
		}
		flipped := bytes.Clone(b.Bytes())
		flipped[i] ^= 0x10
		if _, _, err := decodeMemory(bytes.NewReader(flipped)); !errors.Is(err,
			group.ErrMalformed) {
			t.Errorf("byte %d flipped: %v", i, err)
		}
	}
}

func FuzzDecodeMemory(f *testing.F) {
	var b bytes.Buffer
	_, _ = (&memoryView{state: []byte("x")}).WriteTo(&b)
	f.Add(b.Bytes())
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _, _ = decodeMemory(bytes.NewReader(b))
		b = bytes.Clone(b[:max(len(b)-4, 0)])
		b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
		pos, state, err := decodeMemory(bytes.NewReader(b))
		if err != nil {
			return
		}
		var out bytes.Buffer
		_, _ = (&memoryView{pos: pos, state: state}).WriteTo(&out)
		if p, s, err := decodeMemory(&out); err != nil || !bytes.Equal(s, state) ||
			!bytes.Equal(p.Encode(), pos.Encode()) {
			t.Errorf("%x round-tripped to %+v, %x, %v", b, p, s, err)
		}
	})
}

// A corrupt state file is rejected with ErrBroken.
func TestInMemoryCorruption(t *testing.T) {
	fs := vfs.NewMem()
	memoryState(t, fs)
	f, err := fs.Create("state/state", vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(f, "not a state"); err != nil {
		t.Fatal(err)
	}
	_ = f.Close()
	if _, err := InMemory(fs, "state", nil, &counter{}); !errors.Is(err, ErrBroken) {
		t.Errorf("opening a corrupt state file: %v", err)
	}
}
