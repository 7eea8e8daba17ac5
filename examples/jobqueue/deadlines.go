package main

import (
	"context"
	"math"
	"time"

	"github.com/kvorum/kvorum/host"
)

// Before timersVersion, a lease has an entry in an index of deadlines, which the leader polls.
// Raft logs and backups of those versions remain valid, so their behavior must not change.

const (
	// maxExpiries bounds the work of one "expire" command.
	maxExpiries = 1000
	// expiryInterval is how often the leader looks for overdue jobs.
	expiryInterval = 100 * time.Millisecond
)

func deadlineKey(j job) []byte { return key(deadlinePrefix, uint64(j.Deadline), j.Receipt) }

// expireOverdue makes the overdue jobs in the index ready again.
func (q *queue) expireOverdue() error {
	for _, receipt := range overdue(&q.Reader, q.Time()) {
		if err := q.expire(receipt); err != nil {
			return err
		}
	}
	return nil
}

// overdue returns the receipts of up to maxExpiries jobs whose deadline is before now.
func overdue(r *host.Reader, now time.Time) (receipts []uint64) {
	for _, value := range r.Scan(key(deadlinePrefix), key(deadlinePrefix, uint64(now.UnixNano()))) {
		receipts = append(receipts, decode[uint64](value))
		if len(receipts) == maxExpiries {
			break
		}
	}
	return receipts
}

// pollDeadlines runs on the leader, until the index is empty and gets no more entries.
func pollDeadlines(ctx context.Context, m *host.Member, state *host.Disk) error {
	for done := false; !done; {
		select {
		case <-time.After(expiryInterval):
		case <-ctx.Done():
			return nil
		}
		hasTimers := m.Version() >= timersVersion // before the View, which then has every entry
		err := state.View(func(r *host.Reader) (err error) {
			done = hasTimers && len(overdue(r, time.Unix(0, math.MaxInt64))) == 0
			if len(overdue(r, time.Now())) > 0 {
				_, err = m.Propose(ctx, encode(command{Op: "expire"}))
			}
			return err
		})
		if err != nil {
			return err // the host logs it and calls this function again
		}
	}
	return nil
}
