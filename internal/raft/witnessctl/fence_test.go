package witnessctl

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/kvorum/kvorum/replica/group"
)

// contested is a record whose first writes lose against another writer.
type contested struct {
	record    group.WitnessRecord
	conflicts int
}

func (c *contested) Load(context.Context) ([]byte, string, error) {
	if c == nil {
		return nil, "", group.ErrWitnessMissing
	}
	return c.record.Encode(), "version", nil
}

func (c *contested) Swap(_ context.Context, _ string, data []byte) (err error) {
	if c.conflicts--; c.conflicts >= 0 {
		return group.ErrWitnessConflict
	}
	c.record, err = group.DecodeWitnessRecord(data)
	return err
}

type fakeProvider struct {
	Provider
	records map[group.MemberID]*contested
}

func (p fakeProvider) Open(_ uint64, id group.MemberID, _, _ string) group.WitnessStore {
	return p.records[id]
}

func TestFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := Setting{ID: 2, Location: "new", PreviousID: 1, Previous: "old"}
		p := fakeProvider{records: map[group.MemberID]*contested{
			1: {record: group.WitnessRecord{Witness: 1}},
			2: {record: group.WitnessRecord{Witness: 2}, conflicts: 2*fenceAttempts - 1},
		}}
		fence := func() error { return Fence(t.Context(), p, 0, s, "", 7) }
		if err := fence(); !errors.Is(err, group.ErrWitnessConflict) {
			t.Errorf("with too many conflicts: %v", err)
		}
		if err := fence(); err != nil {
			t.Error(err)
		}
		for id, c := range p.records {
			if !c.record.Invalid || c.record.Sequence != 1 {
				t.Errorf("witness %s: %+v", id, c.record)
			}
		}
		if err := fence(); err != nil {
			t.Errorf("the same member could not repeat an interrupted recovery: %v", err)
		}
		if err := (Config{Provider: p, Self: 8}).FenceFirst(&s); !errors.Is(err, ErrFenced) {
			t.Errorf("a second member fenced the witness: %v", err)
		}
		p.records[1].record = p.records[1].record.Invalidated(0)
		p.records[2].record = p.records[2].record.Invalidated(0)
		if err := (Config{Provider: p, Self: 8}).FenceFirst(&s); err != nil {
			t.Errorf("a rollback was taken for a recovery: %v", err)
		}
		if err := fence(); !errors.Is(err, ErrFenced) {
			t.Errorf("the recovery after a rollback left no fence: %v", err)
		}
		clear(p.records)
		if err := fence(); err == nil || !strings.HasSuffix(err.Error(), "from new") {
			t.Errorf("only the current record must be reported as missing: %v", err)
		}
	})
}
