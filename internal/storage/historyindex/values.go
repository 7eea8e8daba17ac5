package historyindex

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"sort"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
)

// loadValues reads the omitted values of versions from the log.
func (r *Reader) loadValues(versions []*version) error {
	var omitted []*version
	wanted := make(wantedValues)
	for _, v := range versions {
		if v.omitted {
			omitted = append(omitted, v)
			wanted[string(v.key)] = append(wanted[string(v.key)], v)
		}
	}
	slices.SortFunc(omitted, compareRevisions)
	searched := make(map[archive.Log]bool)
	for _, v := range omitted {
		for _, l := range logsWith(r.History.Logs, v.Main) {
			if !v.omitted || searched[l] {
				continue
			}
			searched[l] = true
			entries, err := l.Entries(r.ctx, r.Archive)
			if err := cmp.Or(err, r.objects.charge(l.SizeBytes)); err != nil {
				return fmt.Errorf("%w: %w", ErrUnusable, err)
			}
			wanted.search(entries)
		}
		if v.omitted { // for example, a put that has kept the previous value
			return fmt.Errorf("%w: the log lacks a value of revision %d", ErrUnusable, v.Main)
		}
	}
	return nil
}

// logsWith returns the log objects that may have the entry of a revision.
//
// The name of an object has the revision at its last mark. The entry follows the last mark below
// its revision, and does not follow the next one. An object without marks repeats the earlier name.
func logsWith(logs []archive.Log, revision int64) []archive.Log {
	firstFrom := func(label uint64) int {
		return sort.Search(len(logs), func(i int) bool { return logs[i].Last.Label >= label })
	}
	reached := firstFrom(uint64(revision))
	first := 0
	if reached > 0 {
		first = firstFrom(logs[reached-1].Last.Label)
	}
	candidates := slices.Clone(logs[first:min(reached+1, len(logs))])
	slices.Reverse(candidates) // most objects end with a mark
	return candidates
}

// wantedValues are the versions of each key whose values are omitted.
type wantedValues map[string][]*version

// search sets the wanted values that entries have. It ignores whether a put has been applied,
// because the sum identifies the value.
func (w wantedValues) search(entries []*raftpb.Entry) {
	commands := command.NewReader()
	for _, e := range entries {
		batch, err := group.DecodeBatch(e.GetData())
		if e.GetType() != raftpb.EntryNormal || err != nil {
			continue // the entry has no commands
		}
		for _, encoded := range batch.Commands {
			if c, err := commands.Read(encoded); err == nil {
				w.match(c.Request.Put)
				w.matchAll(c.Request.Txn)
			}
		}
	}
}

func (w wantedValues) matchAll(txn *pb.TxnRequest) {
	for _, op := range slices.Concat(txn.GetSuccess(), txn.GetFailure()) {
		w.match(op.GetRequestPut())
		w.matchAll(op.GetRequestTxn())
	}
}

func (w wantedValues) match(put *pb.PutRequest) {
	versions := w[string(put.GetKey())]
	if len(versions) == 0 {
		return
	}
	sum := sumOf(put.Value)
	for _, v := range versions {
		if v.omitted && v.sum == sum && v.valueBytes == len(put.Value) {
			v.value, v.omitted = bytes.Clone(put.Value), false
		}
	}
}
