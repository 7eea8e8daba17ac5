package main

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host"
)

// Application versions. Add one whenever apply changes, and keep the behavior of the earlier ones.
const (
	extendVersion = 2 // adds the command "extend"
	timersVersion = 3 // expires jobs with timers instead of the index in deadlines.go
	latestVersion = timersVersion
)

// maxVisibility bounds a visibility timeout.
const maxVisibility = 24 * time.Hour

// command is an entry of the Raft log, encoded as JSON. Its result is a job.
type command struct {
	Op         string
	Payload    string        `json:",omitempty"` // enqueue
	Receipt    uint64        `json:",omitempty"` // ack, extend, expire
	Visibility time.Duration `json:",omitempty"` // dequeue, extend
}

// job is ready, or leased to a worker until its deadline. The zero job means that there is none.
type job struct {
	ID       uint64
	Payload  string
	Attempts int
	// Receipt identifies the latest delivery. It increases, so it can serve as a fencing token.
	Receipt  uint64
	Deadline int64 // in Unix nanoseconds
}

// stats holds the queue's counters.
type stats struct {
	Ready, Leased, Expired int
	LastID                 uint64
}

// Key prefixes. Numbers in keys are big-endian, so that scans return them in order.
const (
	readyPrefix    = 'r' // ID: job
	leasedPrefix   = 'l' // receipt: job
	deadlinePrefix = 'd' // deadline, receipt: receipt
	statsPrefix    = 's' // stats
)

func key(prefix byte, numbers ...uint64) []byte {
	k := []byte{prefix}
	for _, n := range numbers {
		k = binary.BigEndian.AppendUint64(k, n)
	}
	return k
}

// encode is deterministic, which the members' comparison of results and writes requires.
func encode(v any) []byte {
	data, _ := json.Marshal(v) // cannot fail for the types above
	return data
}

// decode returns a value that encode has stored, or the zero value for a missing key.
func decode[T any](data []byte) (v T) {
	_ = json.Unmarshal(data, &v)
	return v
}

func readStats(r *host.Reader) stats { return decode[stats](r.Get(key(statsPrefix))) }

// newQueue returns the state machine of a release that implements versions up to maxVersion.
func newQueue(maxVersion uint64) *host.Disk {
	d := host.OnDisk(apply)
	d.MaxVersion = maxVersion
	d.Query = func(r *host.Reader, _ []byte) ([]byte, error) { return encode(readStats(r)), nil }
	return d
}

// apply executes one command on every member. If it returns an error, its writes are discarded.
func apply(b *host.Batch, data []byte) (_ []byte, err error) {
	var c command
	if err := json.Unmarshal(data, &c); err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "malformed command: %v", err)
	}
	q := queue{b, readStats(&b.Reader)}
	var j job
	switch {
	case (c.Op == "dequeue" || c.Op == "extend") &&
		(c.Visibility <= 0 || c.Visibility > maxVisibility):
		err = fmt.Errorf("visibility timeout %v: expected a positive duration up to %v",
			c.Visibility, maxVisibility)
	case (c.Op == "dequeue" || c.Op == "extend") && b.Time().IsZero():
		err = errors.New("the group has no timestamps yet: start all members")
	case c.Op == "enqueue":
		j.ID = q.newID()
		q.makeReady(job{ID: j.ID, Payload: c.Payload})
	case c.Op == "dequeue":
		j, err = q.dequeue(c.Visibility)
	case c.Op == "ack":
		_, err = q.endLease(c.Receipt)
	case c.Op == "expire" && c.Receipt != 0 && b.Version() >= timersVersion:
		err = q.expire(c.Receipt)
	case c.Op == "expire":
		err = q.expireOverdue()
	case c.Op == "extend" && b.Version() >= extendVersion:
		err = q.extend(c.Receipt, c.Visibility)
	default:
		err = status.Errorf(codes.Unimplemented, "version %d has no command %q: upgrade all "+
			"members, and run them without --hold-upgrade", b.Version(), c.Op)
	}
	b.Set(key(statsPrefix), encode(q.stats))
	return encode(j), err
}

// queue is the state during one command.
type queue struct {
	*host.Batch
	stats
}

// newID returns a number that was never returned before. A restore would set a plain counter back,
// but not the Raft index. The low 12 bits distinguish the commands that share an index.
func (q *queue) newID() uint64 {
	q.LastID = max(q.LastID+1, uint64(q.Index())<<12)
	return q.LastID
}

func (q *queue) makeReady(j job) {
	q.Set(key(readyPrefix, j.ID), encode(j))
	q.Ready++
}

// dequeue leases the oldest ready job, if there is one.
func (q *queue) dequeue(visibility time.Duration) (job, error) {
	for k, value := range q.Scan(key(readyPrefix), key(readyPrefix+1)) {
		j := decode[job](value)
		j.Attempts, j.Receipt = j.Attempts+1, q.newID()
		q.Delete(k)
		q.Ready--
		return q.lease(j, visibility)
	}
	return job{}, nil
}

// lease stores a leased job, and sets the timer that makes it ready again.
func (q *queue) lease(j job, visibility time.Duration) (job, error) {
	// The command's replicated timestamp is the same on all members, unlike the local clock.
	deadline := q.Time().Add(visibility)
	j.Deadline = deadline.UnixNano()
	q.Set(key(leasedPrefix, j.Receipt), encode(j))
	q.Leased++
	if q.Version() < timersVersion {
		q.Set(deadlineKey(j), encode(j.Receipt))
		return j, nil
	}
	expire := command{Op: "expire", Receipt: j.Receipt}
	return j, q.Schedule(timerName(j.Receipt), deadline, encode(expire))
}

func timerName(receipt uint64) string { return strconv.FormatUint(receipt, 10) }

// endLease removes a leased job and returns it.
func (q *queue) endLease(receipt uint64) (job, error) {
	j := decode[job](q.Get(key(leasedPrefix, receipt)))
	if j.ID == 0 {
		return j, status.Errorf(codes.NotFound, "no job has receipt %d: the job was already "+
			"acknowledged, or its visibility timeout has expired", receipt)
	}
	q.Delete(key(leasedPrefix, receipt))
	q.Delete(deadlineKey(j))
	q.Cancel(timerName(receipt))
	q.Leased--
	return j, nil
}

// extend restarts the visibility timeout of a leased job.
func (q *queue) extend(receipt uint64, visibility time.Duration) error {
	j, err := q.endLease(receipt)
	if err != nil {
		return err
	}
	_, err = q.lease(j, visibility)
	return err
}

// expire makes a job ready again.
func (q *queue) expire(receipt uint64) error {
	j, err := q.endLease(receipt)
	if err != nil {
		return err
	}
	q.makeReady(j)
	q.Expired++
	return nil
}
