package node

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// canStopInterval is the minimum delay between two checks of a terminating pod. A random addition
// lets one of two such pods go first.
const canStopInterval = 500 * time.Millisecond

// awaitCanStop keeps a terminating pod in service until "kvorum status --can-stop" would succeed
// for it. Kubernetes cannot cancel a termination, so the pod also stops after a timeout, or if
// waiting cannot help.
func (n *Node) awaitCanStop(pods lifecycle.Pods) {
	log, logged := n.cfg.Server.Logger, ""
	timeout, err := pods.CanStopTimeout()
	if err != nil {
		log.Warn("failed to check whether this pod can stop", "error", err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for ctx.Err() == nil && n.member.Err() == nil {
		all := n.member.Monitor.AnnounceStop(context.Background())
		if len(all) == 0 {
			return
		}
		i := slices.IndexFunc(all, func(o health.Obstacle) bool { return o.Temporary })
		reason := all[max(i, 0)].String()
		if i >= 0 && reason != logged {
			logged = reason
			log.Info("delaying the shutdown until this pod can stop", "reason", reason,
				"timeout", timeout.String())
		}
		if i < 0 || !wait.For(ctx, canStopInterval+rand.N(canStopInterval)) {
			log.Warn("this pod cannot stop safely; stopping anyway", "reason", reason)
			return
		}
	}
}

// minHandoverTimeout is what the default grace period of a pod leaves in addition to leaveTimeout.
const minHandoverTimeout = 7 * time.Second

// handOverClusters moves the logical clusters off a pod that a scale-down removes.
func (n *Node) handOverClusters(pods lifecycle.Pods) {
	timeout, _ := pods.CanStopTimeout() // 0 if it is invalid
	ctx, cancel := context.WithTimeout(context.Background(), max(timeout, minHandoverTimeout))
	defer cancel()
	if err := n.machine.Leave(ctx, pods.Gone); err != nil {
		n.cfg.Server.Logger.Warn("failed to move all logical clusters off this pod; if one loses "+
			"its quorum, scale up again", "error", err)
	}
}
