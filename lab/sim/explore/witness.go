package explore

import (
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// witnessStore is the process that stores the witness's record. Calls and results are packets, so a
// write can take effect long after its caller has given up, and its result can be lost.
type witnessStore struct {
	// record is the encoded record, and also its version.
	record string
}

func newWitnessStore() *witnessStore {
	return &witnessStore{string(group.WitnessRecord{Witness: witnessID, Sequence: 1}.Encode())}
}

func (w *witnessStore) step(in input, out *output) error {
	call := in.packet.call
	result := core.WitnessResult{Call: *call}
	switch {
	case call.Data == nil:
		result.Data, result.Version = []byte(w.record), w.record
	case call.Version == w.record:
		if err := checkWitnessRecord(call.Data); err != nil {
			return err
		}
		w.record = string(call.Data)
	default:
		result.Err = group.ErrWitnessConflict
	}
	out.packets = append(out.packets,
		&packet{from: witnessSlot, to: in.packet.from, event: result, boot: in.packet.boot})
	return nil
}

func (w *witnessStore) view() *view { return &view{} }
