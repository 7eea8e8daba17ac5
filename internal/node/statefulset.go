package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/member"
)

const (
	// leaveTimeout is how long a member may take to leave the cluster on a scale-down. Kubernetes
	// waits for terminationGracePeriodSeconds, which is 30 by default.
	leaveTimeout = 20 * time.Second
	// scalePollInterval is the interval between checks whether a scaled-down pod is part of the
	// StatefulSet again. scaleRetryInterval applies after a failed check.
	scalePollInterval, scaleRetryInterval = time.Second, 10 * time.Second
	// kubernetesTimeout limits how long failed checks delay a bootstrap if none has reached
	// Kubernetes. A network policy may block them permanently.
	kubernetesTimeout = time.Minute
	// usualFounders is the chart's --bootstrap-expect for that many pods or more.
	usualFounders = 3
)

// scaledDown returns a function that queries the StatefulSet and yields a predicate for the members
// whose pods were removed by a scale-down.
func scaledDown(set *lifecycle.StatefulSet) func(context.Context) (func(string) bool, error) {
	return func(ctx context.Context) (func(string) bool, error) {
		pods, err := set.Pods(ctx)
		return pods.Gone, err
	}
}

// podCache limits a starting pod's requests to Kubernetes.
type podCache struct {
	lifecycle.Pods
	retained bool  // see lifecycle.StatefulSet.HasRetainedVolume
	err      error // of the last request
	expires  time.Time
	// reached is set once a response has shown that the pod has access to Kubernetes.
	reached bool
}

// observePods returns the StatefulSet's last known range of pods. A pod also starts without it,
// because Kubernetes may depend on this cluster.
func (s *starter) observePods(ctx context.Context) lifecycle.Pods {
	if time.Now().Before(s.pods.expires) {
		return s.pods.Pods
	}
	pods, err := s.Set.Pods(ctx)
	s.pods.reached = s.pods.reached || err == nil || errors.Is(err, lifecycle.ErrSetUnavailable)
	retained := false
	if err == nil && s.Entry.Expect == 1 {
		retained, err = s.Set.HasRetainedVolume(ctx, pods)
	}
	if s.pods.err = err; err == nil {
		s.pods = podCache{pods, retained, nil, time.Now().Add(scalePollInterval), true}
	} else if ctx.Err() == nil {
		s.Server.Logger.Warn("failed to check whether this pod is being removed by a scale-down",
			"error", err)
		s.pods.expires = time.Now().Add(scaleRetryInterval)
	}
	return s.pods.Pods
}

// observeOtherPods adds what the waiting pods show about an earlier cluster. DNS lists only those
// that are running, and --bootstrap-expect may date from when the StatefulSet was smaller.
func (s *starter) observeOtherPods(
	ctx context.Context, f *lifecycle.Founding, waiting []bootstrap.ProbeResult,
) {
	names := map[string]bool{s.Server.Name: true}
	for _, r := range waiting {
		if names[r.Candidate.Name] = true; r.Candidate.HasData {
			f.Evidence = "found data on the volume of " + r.Candidate.Name
		}
	}
	if s.Set == nil || len(names) < s.Entry.Expect || s.Entry.Expect >= usualFounders {
		return
	}
	switch count := s.observePods(ctx).Concurrent(); {
	case s.pods.retained:
		f.Evidence = "found the retained volume claim of a scaled-down pod"
	case s.pods.err != nil && (s.pods.reached || time.Since(s.began) < kubernetesTimeout):
		f.Evidence = cmp.Or(f.Evidence, s.pods.err.Error())
	case len(names) < count:
		f.Silent = fmt.Sprintf("all %d pods of the StatefulSet", count)
	}
}

// leave removes the member from the cluster if its pod is being removed by a scale-down, and
// reports whether it did. It disconnects the clients first; the member keeps voting until it has
// been removed. Any other pod waits until it can stop.
func (n *Node) leave() bool {
	if n.cfg.Set == nil {
		return false
	}
	log := n.cfg.Server.Logger
	pods, err := n.cfg.Set.Pods(context.Background())
	if err != nil {
		log.Warn("failed to check whether this pod is being removed by a scale-down; keeping its "+
			"cluster membership", "error", err)
		return false
	}
	if !pods.Gone(n.cfg.Server.Name) {
		n.awaitCanStop(pods)
		return false
	}
	log.Info("this pod is being removed by a scale-down; leaving the cluster")
	n.handOverClusters(pods)
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	n.servers.services.Stop()
	term := n.member.Local.Leadership().Term
	n.transferLeadership(ctx)
	n.drainClients(drainDeadline, term)
	if err := n.member.Cluster.Leave(ctx, n.member.Done()); err != nil {
		log.Warn("failed to leave the cluster; the leader will remove this member once its pod "+
			"is gone. If there is no quorum without it, scale up again", "error", err)
		return false
	}
	n.servers.close()
	if n.err = n.stopReason(); !errors.Is(n.err, member.ErrRemoved) {
		n.closeErr = fmt.Errorf("after leaving the cluster: %w", n.err)
	}
	_ = n.member.Close() // returns ErrRemoved, as expected
	return true
}
