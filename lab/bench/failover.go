package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// failoverKills is the number of times that each system's leader is killed. The kills are
	// divided among failoverClusters concurrent clusters, which are idle for most of the time.
	failoverKills    = 40
	failoverClusters = 2
	// probeInterval is the time between the writes that detect the end of a failover. They do not
	// wait for each other, because etcd never responds to a write that it forwarded to the dead
	// leader.
	probeInterval = 2 * time.Millisecond
	// killTimeout limits one kill, including the restart of the member.
	killTimeout = time.Minute
	// settleTime lets a restarted member connect to its peers before the next kill.
	settleTime = 200 * time.Millisecond
)

// measureFailover kills the leader with SIGKILL and measures the time until a survivor acknowledges
// a new write.
func measureFailover(ctx context.Context, s *session) error {
	kills := s.scaled(failoverKills)
	title := fmt.Sprintf("leader killed %d times", kills)
	return s.compareRuns(ctx, s.subjects, 1, []line{
		{Condition: title, Metric: "median time without a write, ms", Format: "%.0f", AtMost: 0.1},
		{Condition: title, Metric: "longest time without a write, ms", Format: "%.0f"},
	}, func(sub subject) ([]float64, error) {
		s.progress.step("%s: killing the leader %d times", sub.name, kills)
		pauses, errs := make([][]float64, failoverClusters), make([]error, failoverClusters)
		var running sync.WaitGroup
		for i := range failoverClusters {
			running.Go(func() {
				pauses[i], errs[i] = s.killLeaders(ctx, sub, kills/failoverClusters)
			})
		}
		running.Wait()
		if err := errors.Join(errs...); err != nil {
			return nil, err
		}
		all := slices.Concat(pauses...)
		return []float64{median(all), slices.Max(all)}, nil
	})
}

// killLeaders starts a cluster and returns the duration of each failover in milliseconds.
func (s *session) killLeaders(ctx context.Context, sub subject, kills int) ([]float64, error) {
	b, err := s.start(ctx, sub, conditions{tls: true})
	if err != nil {
		return nil, err
	}
	defer b.stop()
	var pauses []float64
	for i := range kills {
		pause, err := b.killLeader(ctx)
		if err != nil {
			return nil, fmt.Errorf("kill %d: %w", i+1, err)
		}
		pauses = append(pauses, pause.Seconds()*1000)
	}
	return pauses, nil
}

// killLeader kills the leader and restarts it after the failover. It returns the time from the
// signal until the first acknowledgment of a write that was sent after the process had exited.
func (b *testbed) killLeader(ctx context.Context) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, killTimeout)
	defer cancel()
	wait.For(ctx, settleTime)
	leader, err := b.findLeader(ctx)
	if err != nil {
		return 0, err
	}
	var survivors []pb.KVClient
	for _, address := range slices.Delete(b.Addresses(), leader, leader+1) {
		conn, err := dial(address, b.dialOptions()...)
		if err != nil {
			return 0, err
		}
		defer conn.Close()
		kv := pb.NewKVClient(conn)
		if _, err := kv.Put(ctx, probeRequest()); err != nil {
			return 0, fmt.Errorf("failed to write before the kill: %w", err)
		}
		survivors = append(survivors, kv)
	}
	killed := time.Now()
	if err := b.Members[leader].Kill(); err != nil {
		return 0, err
	}
	written, err := firstWrite(ctx, survivors)
	if err != nil {
		return 0, err
	}
	if err := b.Members[leader].Start(); err != nil {
		return 0, err
	}
	return written.Sub(killed), b.Members[leader].Ready(ctx)
}

func probeRequest() *pb.PutRequest { return &pb.PutRequest{Key: []byte("failover")} }

// firstWrite sends writes to the members in turn, and returns the time of the first acknowledgment.
func firstWrite(ctx context.Context, members []pb.KVClient) (time.Time, error) {
	var sending sync.WaitGroup
	defer sending.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	first := make(chan time.Time, 1)
	ticker := time.NewTicker(probeInterval)
	defer ticker.Stop()
	for i := 0; ; i++ {
		sending.Go(func() {
			if _, err := members[i%len(members)].Put(ctx, probeRequest()); err != nil {
				return // expected during an election
			}
			select {
			case first <- time.Now():
			default:
			}
		})
		select {
		case at := <-first:
			return at, nil
		case <-ticker.C:
		case <-ctx.Done():
			return time.Time{}, fmt.Errorf("no write succeeded after the kill: %w", ctx.Err())
		}
	}
}
