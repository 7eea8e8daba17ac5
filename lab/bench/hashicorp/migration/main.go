package main

import (
	"bytes"
	"encoding/json"
	"flag"
	"io"
	"log"
	"os"

	"github.com/kvorum/kvorum/host"
)

// store replaces the raft.FSM. It keeps the formats of its commands and snapshots, and drops its
// mutex and its raft.FSMSnapshot type.
type store struct{ values map[string]string }

type command struct{ Key, Value string }

// Apply sets a key, and returns its previous value.
func (s *store) Apply(data []byte) ([]byte, error) {
	var c command
	if err := json.Unmarshal(data, &c); err != nil {
		return nil, err
	}
	previous := s.values[c.Key]
	s.values[c.Key] = c.Value
	return []byte(previous), nil
}

// Query returns the value of a key.
func (s *store) Query(key []byte) ([]byte, error) { return []byte(s.values[string(key)]), nil }

// Snapshot writes what FSMSnapshot.Persist wrote.
func (s *store) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(s.values) }

// Restore reads a snapshot of either program.
func (s *store) Restore(r io.Reader) error {
	s.values = make(map[string]string)
	return json.NewDecoder(r).Decode(&s.values)
}

// newState returns a state that starts with the data in a snapshot file, unless path is empty. A
// member that already has a group replaces that data with its own.
func newState(path string) (host.State, error) {
	s := &store{values: make(map[string]string)}
	if path == "" {
		return host.InMemory(s), nil
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return host.InMemory(s), s.Restore(bytes.NewReader(data))
}

func main() {
	var cfg host.Config
	path := flag.String("import", "", "snapshot `file` of hashicorp/raft for a new group")
	cfg.AddFlags(flag.CommandLine)
	flag.Parse()
	var err error
	cfg.State, err = newState(*path)
	if err == nil {
		err = host.Run(cfg)
	}
	if err != nil {
		log.Fatal(err)
	}
}
