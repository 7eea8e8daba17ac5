package hosttest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/host"
)

// tags is a state machine with a selectable fault.
type tags struct {
	fault string
	Set   map[string]bool
	Last  string
	Count int
}

func (s *tags) Apply(command []byte) ([]byte, error) {
	switch c := string(command); {
	case c == "bad":
		return nil, errors.New("rejected")
	case c == "pick" && s.fault == "map":
		for s.Last = range s.Set {
		}
	case c == "pick" && s.fault == "clock":
		s.Last = time.Now().Format("2006")
	case c == "count":
		return fmt.Append(nil, s.Count), nil
	default:
		s.Set[c] = true
	}
	s.Count++
	return nil, nil
}

func (s *tags) Query([]byte) ([]byte, error) { return []byte(s.Last), nil }
func (s *tags) Restore(r io.Reader) error    { return json.NewDecoder(r).Decode(s) }

func (s *tags) Snapshot(w io.Writer) error {
	stored := *s
	if s.fault == "snapshot" {
		stored.Count = 0
	}
	return json.NewEncoder(w).Encode(stored)
}

// fileEngine stores tags in one file. With the fault "eager", Apply writes the file too.
type fileEngine struct {
	path string
	tags
	Metadata map[string][]byte
}

func (e *fileEngine) Open(dir string) (map[string][]byte, error) {
	*e = fileEngine{path: filepath.Join(dir, "db"), Metadata: map[string][]byte{},
		tags: tags{fault: e.fault, Set: map[string]bool{}}}
	b, err := os.ReadFile(e.path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	err = errors.Join(err, json.Unmarshal(b, e))
	return e.Metadata, err
}

func (e *fileEngine) Apply(_ host.CommandInfo, command []byte) ([]byte, error) {
	result, err := e.tags.Apply(command)
	if e.fault == "eager" && err == nil {
		err = e.Commit(nil)
	}
	return result, err
}

func (e *fileEngine) Commit(metadata map[string][]byte) error {
	for key, value := range metadata { // without sessions, all keys are text and none is deleted
		e.Metadata[key] = value
	}
	b, err := json.Marshal(e)
	return errors.Join(err, os.WriteFile(e.path, b, 0o600))
}

func (e *fileEngine) Snapshot() (io.ReadCloser, error) {
	b, err := os.ReadFile(e.path)
	return io.NopCloser(bytes.NewReader(b)), err
}

func (e *fileEngine) Restore(dir string, r io.Reader) error {
	b, err := io.ReadAll(r)
	return errors.Join(err, os.WriteFile(filepath.Join(dir, "db"), b, 0o600))
}

func (*fileEngine) Sync() error  { return nil }
func (*fileEngine) Close() error { return nil }

func TestCheck(t *testing.T) {
	inMemory := func(fault string) host.State {
		return host.InMemory(&tags{fault: fault, Set: map[string]bool{}})
	}
	onEngine := func(fault string) host.State {
		return host.OnEngine(&fileEngine{tags: tags{fault: fault}})
	}
	onDisk := func(fault string) host.State {
		d := host.OnDisk(func(b *host.Batch, command []byte) ([]byte, error) {
			at := b.Time()
			if fault == "clock" && string(command) == "pick" {
				at = time.Now()
			}
			b.Set(command, fmt.Append(b.Get(command), at.Year()))
			return nil, nil
		})
		d.Query = func(r *host.Reader, _ []byte) ([]byte, error) { return r.Get([]byte("x")), nil }
		return d
	}
	for _, c := range []struct {
		state       func(string) host.State
		fault, want string
		command     string
	}{
		{inMemory, "", "", ""},
		{onDisk, "", "", ""},
		{onEngine, "", "", ""},
		{inMemory, "map", "not deterministic", `Commands[4] ("pick")`},
		{inMemory, "clock", "not deterministic", `Commands[4] ("pick")`},
		{onDisk, "clock", "not deterministic", `Commands[4] ("pick")`},
		{inMemory, "snapshot", "snapshot round trip", `Commands[5] ("count")`},
		{onEngine, "eager", "recover from a crash", `Commands[5] ("count")`},
	} {
		err := check(t, Workload{
			NewState: func() host.State { return c.state(c.fault) },
			Commands: bytes.Fields([]byte("x y bad z pick count pick")), Queries: [][]byte{nil},
		})
		if text := fmt.Sprint(err); (err == nil) != (c.fault == "") ||
			!strings.Contains(text, c.want) || !strings.Contains(text, c.command) {
			t.Errorf("fault %q: got %v, want %q at %s", c.fault, err, c.want, c.command)
		}
	}
}
