package inspect

import (
	"fmt"
	"strings"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// RecordLine is one line of "kvorum inspect log -o json".
type RecordLine struct {
	File     string   `json:"file"`
	Offset   int64    `json:"offset"`
	Bytes    int64    `json:"bytes"`
	Type     string   `json:"type"`
	Boot     uint64   `json:"boot"`
	Index    uint64   `json:"index,omitempty"`
	Term     uint64   `json:"term,omitempty"`
	Commit   uint64   `json:"committed_index,omitempty"`
	Vote     string   `json:"voted_for,omitempty"`
	Config   bool     `json:"configuration_change,omitempty"`
	Requests []string `json:"requests,omitempty"`
}

// LineOf describes a Raft log record.
func (d *Directory) LineOf(r raftlog.Record) (RecordLine, error) {
	requests, err := d.Commands(r)
	line := RecordLine{
		File: r.Segment, Offset: r.Offset, Bytes: r.Bytes, Type: r.Type, Boot: r.Boot,
		Index: r.Index, Term: r.Term, Commit: r.Commit,
		Config: r.Config, Requests: requests,
	}
	if r.Vote != 0 {
		line.Vote = memberops.ID(r.Vote)
	}
	return line, err
}

// What returns a human-readable description of the record.
func (l RecordLine) What() string {
	switch {
	case l.Type == "hardstate" && l.Vote != "":
		return fmt.Sprintf("hardstate: voted for %s, committed %d", l.Vote, l.Commit)
	case l.Type == "hardstate":
		return fmt.Sprintf("hardstate: committed %d", l.Commit)
	case l.Config:
		return "entry: configuration change"
	case l.Type != "entry":
		return l.Type
	case l.Requests == nil:
		return "entry: empty (new leader)"
	case len(l.Requests) == 0: // any member can propose an empty batch, at any point of a term
		return "entry: no requests"
	}
	return "entry: " + textutil.Pluralize(len(l.Requests), "request") + ": " +
		strings.Join(l.Requests, " | ")
}

// StateLine is one line of "kvorum inspect state -o json".
type StateLine struct {
	Revision   int64   `json:"revision,omitempty"`
	Sub        uint32  `json:"sub,omitempty"`
	Key        *string `json:"key,omitempty"`
	KeyBase64  *string `json:"key_base64,omitempty"`
	Deleted    bool    `json:"deleted,omitempty"`
	ValueBytes int     `json:"value_bytes,omitempty"`
	Created    int64   `json:"create_revision,omitempty"`
	Version    int64   `json:"version,omitempty"`
	Lease      string  `json:"lease,omitempty"`
	TTL        int64   `json:"ttl_seconds,omitempty"`
}

// ChangeLine describes a revision of a key.
func ChangeLine(change mvcc.Change) StateLine {
	kv := change.KV
	line := StateLine{
		Revision: change.Main, Sub: change.Sub, Deleted: change.Tombstone,
		ValueBytes: len(kv.Value), Created: kv.CreateRevision, Version: kv.Version,
	}
	line.Key, line.KeyBase64 = terminal.JSONBytes(kv.Key)
	if kv.Lease != 0 {
		line.Lease = memberops.ID(uint64(kv.Lease))
	}
	return line
}
