package hosttest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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
		if s.fault == "rejection" {
			s.Last = c
		}
		return nil, errors.New("rejected")
	case c == "clear":
		clear(s.Set)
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

func (s *tags) Query([]byte) ([]byte, error) { return fmt.Append(nil, s.Last, len(s.Set)), nil }

func (s *tags) Restore(r io.Reader) error {
	if s.fault != "merge" {
		clear(s.Set)
	}
	return json.NewDecoder(r).Decode(s)
}

func (s *tags) Snapshot(w io.Writer) error {
	stored := *s
	if s.fault == "snapshot" {
		stored.Count = 0
	}
	return json.NewEncoder(w).Encode(stored)
}

func TestCheck(t *testing.T) {
	inMemory := func(fault string) host.State {
		return host.InMemory(&tags{fault: fault, Set: map[string]bool{}})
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
		{inMemory, "map", "not deterministic", `Commands[4] ("pick")`},
		{inMemory, "clock", "not deterministic", `Commands[4] ("pick")`},
		{onDisk, "clock", "not deterministic", `Commands[4] ("pick")`},
		{inMemory, "snapshot", "snapshot round trip", `Commands[5] ("count")`},
		{inMemory, "rejection", "changed the state", `Commands[2] ("bad")`},
		{inMemory, "merge", "replaces the whole state", `Commands[7] ("clear")`},
	} {
		err := check(t, Workload{
			NewState: func() host.State { return c.state(c.fault) },
			Commands: bytes.Fields([]byte("x y bad z pick count pick clear")),
			Queries:  [][]byte{nil},
		}, defaultReplays, blockedAfter)
		if text := fmt.Sprint(err); (err == nil) != (c.fault == "") ||
			!strings.Contains(text, c.want) || !strings.Contains(text, c.command) {
			t.Errorf("fault %q: got %v, want %q at %s", c.fault, err, c.want, c.command)
		}
	}
}

func TestCheckCoversVersionsTimersAndEvents(t *testing.T) {
	for fault, want := range map[string]string{
		"":        "",
		"old":     `Commands[0] ("x") at version 1`,
		"upgrade": `Commands[0] ("x") at version 2`,
		"timer":   "the timer for 2030-01-01T01:00:00Z",
		"event":   `Commands[0] ("x")`,
		"dropped": "",
	} {
		runs := 0
		apply := func(b *host.Batch, command []byte) ([]byte, error) {
			runs++
			random, version := fmt.Append(nil, runs), fmt.Append(nil, b.Version())
			writer := string(b.Get(command))
			b.Set(command, version)
			switch {
			case fault == "old" && b.Version() == 1, fault == "dropped" && b.Version() == 0,
				fault == "upgrade" && b.Version() == 2 && writer == "1",
				fault == "timer" && string(command) == "ring":
				return random, nil
			case fault == "event":
				b.Publish(random)
			}
			return nil, b.Schedule("hourly", b.Time().Add(time.Hour), []byte("ring"))
		}
		err := check(t, Workload{
			NewState: func() host.State {
				d := host.OnDisk(apply)
				d.MaxVersion = 2
				return d
			},
			Commands: [][]byte{[]byte("x")}, MinVersion: 1,
		}, 2, blockedAfter)
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("fault %q: got %v, want %q", fault, err, want)
		}
	}
}
