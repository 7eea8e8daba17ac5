package subtree

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"math"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// A saved plan has one JSON object on each line:
//
//	{"kvorum_plan":1,...}     PlanHeader
//	{"key":...}               a savedChange for each change, in the order of the keys
//	{"crc32":...}             the checksum of all previous lines; synced before the first write
//	{"done":...}              a savedProgress after each transaction
//
// Progress is not synced, and a torn line ends it. A missing line costs no key, because the keys
// themselves show which changes are left; see Remaining.
const (
	planFormat = 1
	planMagic  = `{"kvorum_plan":`
	sealPrefix = `{"crc32":`
	// planBufferBytes is the size of the reads and writes of a saved plan.
	planBufferBytes = 256 << 10
)

// These errors are returned, wrapped, for a saved plan that cannot be continued.
var (
	// ErrBadPlan indicates a file that is not a complete plan.
	ErrBadPlan = errors.New("invalid plan")
	// ErrOtherCluster indicates that the plan was made for another cluster.
	ErrOtherCluster = errors.New("the plan belongs to another cluster")
)

// PlanFile holds a saved plan.
type PlanFile interface {
	io.ReaderAt
	io.WriterAt
	Sync() error
}

// PlanHeader describes a saved plan.
type PlanHeader struct {
	Format int `json:"kvorum_plan"`
	// Operation is undo, import, copy or rename.
	Operation string    `json:"operation"`
	Saved     time.Time `json:"saved"`
	ClusterID uint64    `json:"cluster_id,string"`
	// Revision, Prefixes and SelectsKeys are those of the Plan.
	Revision    int64    `json:"revision"`
	Prefixes    [][]byte `json:"prefixes"`
	SelectsKeys bool     `json:"selects_keys,omitempty"`
	// Vacated is the prefix that a rename leaves empty.
	Vacated []byte `json:"vacated,omitempty"`
	Limits  Limits `json:"limits"`
	// Flags holds the flags with which a command has connected. They include no password.
	Flags []string `json:"flags,omitempty"`
	// IsCheckedForKubernetes is unset in the plan of an earlier build, which could take back the
	// writes of an API server. The history that would show them may be gone by now.
	IsCheckedForKubernetes bool `json:"checked_for_kubernetes,omitempty"`
}

// savedChange is a Change. Of the pairs that it replaces, it has only what identifies them.
type savedChange struct {
	Key          []byte `json:"key"`
	Action       Action `json:"action"`
	Value        []byte `json:"value,omitempty"`
	Lease        int64  `json:"lease,omitempty,string"`
	Group        group  `json:"group,omitempty"`
	OldRevision  int64  `json:"old_revision,omitempty"`
	OldBytes     int    `json:"old_bytes,omitempty"`
	From         []byte `json:"from,omitempty"`
	FromRevision int64  `json:"from_revision,omitempty"`
}

func (c savedChange) change() Change {
	out := Change{Action: c.Action, Key: string(c.Key), Value: c.Value, Lease: c.Lease}
	if c.OldRevision != 0 {
		out.Old = &mvccpb.KeyValue{Key: c.Key, ModRevision: c.OldRevision}
	}
	if c.FromRevision != 0 {
		out.From = &mvccpb.KeyValue{Key: c.From, ModRevision: c.FromRevision}
	}
	return out
}

// savedProgress is what has happened since the previous line of progress.
type savedProgress struct {
	// Done has the last key of each group that has been applied or dropped.
	Done       [groups][]byte `json:"done"`
	Revisions  Revisions      `json:"revisions,omitempty"`
	Skipped    []savedSkip    `json:"skipped,omitempty"`
	Unrecorded bool           `json:"unrecorded,omitempty"`
}

type savedSkip struct {
	Key    []byte `json:"key"`
	Reason Reason `json:"reason"`
}

// SavedPlan is a plan in a file, with its values and its progress. It can be finished without any
// history. It is not safe for concurrent use.
type SavedPlan struct {
	PlanHeader
	// Revisions lists the transactions of all runs. It lacks some if Unrecorded is set.
	Revisions  Revisions
	Unrecorded bool
	// HasLeases is set if a change has a lease, or replaces a key that has one.
	HasLeases bool

	file PlanFile
	// The changes are in [changesOffset, sealOffset), and the next line is written at endOffset.
	changesOffset, sealOffset, endOffset int64
	// buffer holds the lines that Add has not written yet. checksum includes them.
	buffer   bytes.Buffer
	checksum uint32
	lastKey  string

	isResumed bool
	done      [groups][]byte
	skipped   map[string]Reason
	// unsaved is the progress that the file lacks.
	unsaved savedProgress
}

type savedSeal struct {
	Checksum  uint32 `json:"crc32"`
	HasLeases bool   `json:"has_leases,omitempty"`
}

// CreatePlan starts a plan in an empty file. Add and then Seal must follow.
func CreatePlan(file PlanFile, header PlanHeader) (*SavedPlan, error) {
	header.Format, header.Saved = planFormat, time.Now().UTC().Truncate(time.Second)
	header.IsCheckedForKubernetes = true
	s := &SavedPlan{PlanHeader: header, file: file, skipped: make(map[string]Reason)}
	err := s.appendLine(header)
	s.changesOffset = s.endOffset + int64(s.buffer.Len())
	return s, err
}

// Add appends a plan, or its next part.
func (s *SavedPlan) Add(part *Plan) error {
	for _, k := range part.Skipped {
		if k.Reason == ChangedLater { // only these make the result incomplete
			s.skip([]Skipped{k})
		}
	}
	for _, c := range part.Changes {
		if c.Key <= s.lastKey { // the progress could not be described by a key
			return fmt.Errorf("%w: the key %q follows %q", ErrBadPlan, c.Key, s.lastKey)
		}
		s.lastKey = c.Key
		s.HasLeases = s.HasLeases || c.HasLease()
		err := s.appendLine(savedChange{
			Key: []byte(c.Key), Action: c.Action, Value: c.Value, Lease: c.Lease, Group: c.group(),
			OldRevision: c.Old.GetModRevision(), OldBytes: len(c.Old.GetValue()),
			From: c.From.GetKey(), FromRevision: c.From.GetModRevision(),
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Seal completes the plan, and makes it durable.
func (s *SavedPlan) Seal() error {
	s.sealOffset = s.endOffset + int64(s.buffer.Len())
	if err := s.appendLine(savedSeal{s.checksum, s.HasLeases}); err != nil {
		return err
	}
	if err := s.saveProgress(); err != nil {
		return err
	}
	return s.file.Sync()
}

func (s *SavedPlan) appendLine(line any) error {
	start := s.buffer.Len()
	if err := json.NewEncoder(&s.buffer).Encode(line); err != nil {
		return err
	}
	s.checksum = crc32.Update(s.checksum, crc32.IEEETable, s.buffer.Bytes()[start:])
	if s.buffer.Len() < planBufferBytes {
		return nil
	}
	return s.flush()
}

// flush writes the buffer. After a failure, the next write replaces what this one has left.
func (s *SavedPlan) flush() error {
	defer s.buffer.Reset()
	if _, err := s.file.WriteAt(s.buffer.Bytes(), s.endOffset); err != nil {
		return err
	}
	s.endOffset += int64(s.buffer.Len())
	return nil
}

func (s *SavedPlan) skip(keys []Skipped) {
	for _, k := range keys {
		s.skipped[k.Key] = k.Reason
		s.unsaved.Skipped = append(s.unsaved.Skipped, savedSkip{[]byte(k.Key), k.Reason})
	}
}

// Skipped returns the keys that all runs have left as they are, in order.
func (s *SavedPlan) Skipped() (keys []Skipped) {
	for _, key := range slices.Sorted(maps.Keys(s.skipped)) {
		keys = append(keys, Skipped{key, s.skipped[key]})
	}
	return keys
}

// recordBatch records that a batch is done. revision is 0 if it has written nothing.
func (s *SavedPlan) recordBatch(b Batch, revision int64) {
	for _, c := range b {
		if g := c.group(); c.Key > string(s.done[g]) {
			s.done[g] = []byte(c.Key)
		}
	}
	if revision != 0 {
		s.Revisions.Add(revision, revision)
		s.unsaved.Revisions.Add(revision, revision)
	}
	// A full disk must not stop the plan. The next line includes this one.
	_ = s.saveProgress()
}

func (s *SavedPlan) saveProgress() error {
	s.unsaved.Done, s.unsaved.Unrecorded = s.done, s.Unrecorded
	if err := s.appendLine(s.unsaved); err != nil {
		return err
	}
	if err := s.flush(); err != nil {
		return err
	}
	s.unsaved = savedProgress{}
	return nil
}

// ReadPlanHeader returns the header of a saved plan, which may be incomplete.
func ReadPlanHeader(file io.ReaderAt) (PlanHeader, error) {
	header, _, err := readHeader(readLines(file, 0, math.MaxInt64))
	return header, err
}

func readLines(file io.ReaderAt, from, to int64) *bufio.Reader {
	return bufio.NewReaderSize(io.NewSectionReader(file, from, to-from), planBufferBytes)
}

func readHeader(in *bufio.Reader) (header PlanHeader, line []byte, err error) {
	start, err := in.Peek(len(planMagic))
	if string(start) == planMagic {
		line, err = in.ReadBytes('\n')
	}
	switch {
	case err != nil && err != io.EOF:
		return header, nil, err
	case json.Unmarshal(line, &header) != nil:
		return header, nil, fmt.Errorf("%w: the file was not saved by an undo, an import, a copy "+
			"or a rename", ErrBadPlan)
	case header.Format != planFormat:
		return header, nil, fmt.Errorf("%w: it has format %d: use the release that saved it",
			ErrBadPlan, header.Format)
	}
	return header, line, nil
}

// OpenPlan verifies a saved plan, and reads its progress.
func OpenPlan(file PlanFile) (*SavedPlan, error) {
	in := readLines(file, 0, math.MaxInt64)
	header, line, err := readHeader(in)
	if err != nil {
		return nil, err
	}
	s := &SavedPlan{
		PlanHeader: header, file: file, changesOffset: int64(len(line)), isResumed: true,
		skipped: make(map[string]Reason),
	}
	for !bytes.HasPrefix(line, []byte(sealPrefix)) {
		s.checksum = crc32.Update(s.checksum, crc32.IEEETable, line)
		s.sealOffset += int64(len(line))
		line, err = in.ReadBytes('\n')
		if err == io.EOF {
			return nil, fmt.Errorf("%w: the file is incomplete; if the command ended while it "+
				"saved the plan, it wrote no key: delete the plan, and repeat that command",
				ErrBadPlan)
		}
		if err != nil {
			return nil, err
		}
	}
	var seal savedSeal
	if json.Unmarshal(line, &seal) != nil || seal.Checksum != s.checksum {
		return nil, fmt.Errorf("%w: the file is corrupt, or has been edited", ErrBadPlan)
	}
	s.HasLeases, s.endOffset = seal.HasLeases, s.sealOffset+int64(len(line))
	return s, s.readProgress(in)
}

func (s *SavedPlan) readProgress(in *bufio.Reader) error {
	for {
		line, err := in.ReadBytes('\n')
		if err != nil && err != io.EOF {
			return err
		}
		var p savedProgress
		isTorn := err != nil || json.Unmarshal(line, &p) != nil
		if isTorn {
			return nil //nolint:nilerr // the next line of progress replaces it
		}
		s.endOffset += int64(len(line))
		s.done, s.Unrecorded = p.Done, p.Unrecorded
		for _, r := range p.Revisions {
			s.Revisions.Add(r.First, r.Last)
		}
		for _, k := range p.Skipped {
			s.skipped[string(k.Key)] = k.Reason
		}
	}
}

// eachSaved passes all changes to visit.
func (s *SavedPlan) eachSaved(visit func(savedChange) error) error {
	in := readLines(s.file, s.changesOffset, s.sealOffset)
	for offset := s.changesOffset; offset < s.sealOffset; {
		var c savedChange
		line, err := in.ReadBytes('\n')
		if err == nil {
			err = json.Unmarshal(line, &c)
		}
		if err != nil {
			return fmt.Errorf("read the saved plan: %w", err)
		}
		if err := visit(c); err != nil {
			return err
		}
		offset += int64(len(line))
	}
	return nil
}
