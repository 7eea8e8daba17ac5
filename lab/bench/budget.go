package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	budgetMiB   = 128
	budgetTitle = "50,000 objects with --memory-budget=128MiB, during a snapshot transfer, a " +
		"backup and a list of all objects"
	// budgetSendRate shortens the snapshot transfer, which takes 25 s at the automatic rate.
	budgetSendRate = 32 << 20
	// budgetSlice is how long the steady workload runs before it checks whether to continue.
	budgetSlice = 5 * time.Second
	// budgetTimeout limits the concurrent operations.
	budgetTimeout = 3 * time.Minute
	// snapshotReceived is part of the log line of a member that has installed a snapshot.
	snapshotReceived = "applied snapshot"
)

// measureBudget checks that Kvorum stays within its memory budget. It fails if any request fails.
// etcd has no such setting, so it is not measured.
func measureBudget(ctx context.Context, s *session) error {
	sub := withFlags(s.tools.subject, fmt.Sprintf("--memory-budget=%dMiB", budgetMiB),
		fmt.Sprintf("--snapshot-send-rate=%d", budgetSendRate))
	s.progress.step("memory budget: starting kvorum and writing the keys")
	b, err := s.start(ctx, sub, conditions{tls: true})
	if err != nil {
		return err
	}
	defer b.stop()
	if err := b.fill(ctx, fillClients, objectsFootprint.keys, objectsFootprint.size); err != nil {
		return err
	}
	if err := b.stressMemory(ctx, s.progress); err != nil {
		return err
	}
	var peaks []float64
	for _, m := range b.Members {
		usage, err := m.Usage() // the kernel's high-water mark, so no peak is missed
		if err != nil {
			return err
		}
		peaks = append(peaks, mib(usage.PeakBytes))
	}
	s.progress.step("memory budget: no request failed; peak resident memory %.0f MiB", peaks)
	return s.record(line{
		Condition: budgetTitle, Metric: "peak resident memory of a member, MiB", Format: "%.0f",
		Values: map[string][]float64{sub.name: {slices.Max(peaks)}},
		AtMost: budgetMiB, Absolute: true,
	})
}

// stressMemory runs the steady workload until the leader has sent a snapshot to a new learner, a
// backup, and a list of all objects. The three operations run at the same time.
func (b *testbed) stressMemory(ctx context.Context, p *progress) error {
	ctx, cancel := context.WithTimeout(ctx, budgetTimeout)
	defer cancel()
	endpoints, err := b.leaderFirst(ctx)
	if err != nil {
		return err
	}
	leader, err := dial(endpoints[0], b.dialOptions()...)
	if err != nil {
		return err
	}
	defer leader.Close()
	voters := *b.Cluster // the workload must not use the learner
	voters.Members = slices.Clone(b.Members)
	loaded := &testbed{Cluster: &voters, dial: b.dial}
	operations := map[string]func(context.Context, *grpc.ClientConn) error{
		"snapshot transfer": b.addLearner, "backup": readBackup, "list": listObjects,
	}
	results := make(chan error, len(operations))
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	for name, run := range operations {
		running.Go(func() {
			wait.For(ctx, time.Second) // let the workload start
			began := time.Now()
			err := run(ctx, leader)
			if err != nil {
				err = fmt.Errorf("%s: %w", name, err)
			} else {
				p.step("memory budget: the %s took %.1f s", name, time.Since(began).Seconds())
			}
			results <- err
		})
	}
	for err == nil && len(results) < len(operations) {
		err = objectsFootprint.load(ctx, loaded, budgetSlice)
	}
	for len(results) > 0 {
		err = errors.Join(err, <-results)
	}
	return err
}

// addLearner adds a member and waits until it has installed a snapshot and is ready.
func (b *testbed) addLearner(ctx context.Context, leader *grpc.ClientConn) error {
	m, err := b.ConfigureJoiner(b.Members...)
	if err != nil {
		return err
	}
	_, err = pb.NewClusterClient(leader).MemberAdd(ctx,
		&pb.MemberAddRequest{PeerURLs: []string{m.PeerURL()}, IsLearner: true})
	if err == nil {
		b.Members = append(b.Members, m)
		err = m.Start()
	}
	if err == nil {
		err = m.Ready(ctx)
	}
	if err == nil && timesLogged(m, snapshotReceived) == 0 {
		err = fmt.Errorf("%s caught up without a snapshot", m.Name)
	}
	return err
}

// readBackup downloads a snapshot file and discards it.
func readBackup(ctx context.Context, leader *grpc.ClientConn) error {
	stream, err := pb.NewMaintenanceClient(leader).Snapshot(ctx, &pb.SnapshotRequest{})
	size := 0
	for err == nil {
		var part *pb.SnapshotResponse
		part, err = stream.Recv()
		size += len(part.GetBlob())
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	if least := objectsFootprint.keys * objectsFootprint.size; size < least {
		return fmt.Errorf("received %d bytes, expected at least %d", size, least)
	}
	return nil
}

// listObjects reads all objects with one Range call.
func listObjects(ctx context.Context, leader *grpc.ClientConn) error {
	resp, err := pb.NewKVClient(leader).Range(ctx,
		&pb.RangeRequest{Key: []byte(objectPrefix), RangeEnd: []byte(objectPrefix + "\xff")},
		grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return err
	}
	complete := 0
	for _, kv := range resp.Kvs {
		if len(kv.Value) == objectsFootprint.size {
			complete++
		}
	}
	if complete != objectsFootprint.keys {
		return fmt.Errorf("received %d objects, expected %d", complete, objectsFootprint.keys)
	}
	return nil
}
