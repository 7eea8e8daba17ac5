package robustness

import (
	"flag"
	"testing"

	"go.etcd.io/etcd/tests/v3/robustness/traffic"

	"github.com/kvorum/kvorum/lab/harness"
)

var previousFlag = flag.String("previous", "0.8.0", "`release` from which rolling-upgrade starts")

// scenario is a cluster and a fault.
type scenario struct {
	name  string
	setup setup
	fault fault
	// workload, if it has no name, is chosen by the seed.
	workload workload
	// snapshots is the number of snapshots that members must receive for the run to be meaningful.
	snapshots int
}

var (
	one, three, five = setup{size: 1}, setup{size: 3}, setup{size: 5}

	pair    = setup{size: 2, witness: true}
	lagging = setup{size: 3, network: true, archive: true, flags: shortLog}
)

var scenarios = []scenario{
	{name: "1-member-kill", setup: one, fault: kill(allMembers)},
	{name: "1-member-power-cut", setup: setup{size: 1, volumes: true}, fault: cutPower(allMembers)},

	{name: "3-members-kill-leader", setup: three, fault: kill(leader)},
	{name: "3-members-kill-all", setup: three, fault: kill(allMembers)},
	{name: "3-members-pause-follower", setup: three, fault: pause(follower)},
	{name: "3-members-replace-leader", setup: three, fault: replace(leader)},
	{name: "3-members-replace-follower", setup: three, fault: replace(follower)},
	{name: "3-members-power-cut", setup: setup{size: 3, volumes: true}, fault: cutPower(allMembers)},
	{
		name: "3-members-partition-leader", setup: setup{size: 3, network: true},
		fault: partition(leader),
	},

	{name: "5-members-kill-two", setup: five, fault: kill(leaderAndFollower)},
	{name: "5-members-replace", setup: five, fault: replace(anyMember)},
	{
		name: "5-members-partition-two", setup: setup{size: 5, network: true},
		fault: partition(leaderAndFollower),
	},

	{name: "witness-kill-leader", setup: pair, fault: kill(leader)},
	{name: "witness-kill-follower", setup: pair, fault: kill(follower)},
	{name: "witness-pause-leader", setup: pair, fault: pause(leader)},

	{name: "logical-kill-leader", setup: setup{size: 3, logical: true}, fault: kill(leader)},
	{name: "logical-pause-leader", setup: setup{size: 3, logical: true}, fault: pause(leader)},
	{
		name: "logical-power-cut", setup: setup{size: 3, logical: true, volumes: true},
		fault: cutPower(allMembers),
	},
	{name: "logical-move", setup: setup{size: 4, logical: true}, fault: moveLogical},

	{name: "rolling-upgrade", setup: setup{size: 3, from: previousRelease}, fault: upgrade},
	{
		name: "logical-rolling-upgrade", fault: upgrade,
		setup: setup{size: 3, logical: true, from: previousRelease},
	},
	{name: "rolling-migration", setup: setup{size: 3, from: etcd}, fault: migrate(1)},
	{name: "offline-migration", setup: setup{size: 3, from: etcd}, fault: migrate(3)},

	// The bugs in the track record of etcd's robustness tests, by etcd's issue number. The cluster
	// size and the workload follow etcd's regression scenario, where one exists. A kill or a power
	// cut replaces a failpoint that panics, and a pause replaces one that sleeps.
	{
		name: "etcd-13766-crash-under-load", setup: setup{size: 3, flags: shortLog},
		fault: kill(anyMember), workload: etcdHigh,
	},
	{
		name: "etcd-14370-write-lost-in-crash", setup: setup{size: 1, volumes: true},
		fault: cutPower(allMembers), workload: etcdLeases,
	},
	{
		name: "etcd-14685-crash-during-defragmentation", setup: one,
		fault: killDuringDefragmentation, workload: etcdLeases,
	},
	{
		name: "etcd-15220-early-progress-notification", setup: one,
		fault: kill(allMembers), workload: etcdLeases,
	},
	{
		name: "etcd-15271-watch-after-snapshot", setup: lagging, snapshots: 1,
		fault: partitionUntilSnapshot(1), workload: etcdHigh,
	},
	{
		name: "etcd-17529-starved-watch", setup: one,
		fault: pause(allMembers), workload: kubernetesHigh,
	},
	{
		name: "etcd-17780-crash-during-compaction", setup: one, fault: killDuringCompaction,
		workload: workload{"KubernetesWithoutCompaction", traffic.Kubernetes, traffic.Profile{
			KeyValue: &traffic.KeyValueMedium, Watch: &traffic.WatchDefault,
		}},
	},
	{
		name: "etcd-18055-two-snapshots", setup: lagging, snapshots: 2,
		fault: partitionUntilSnapshot(2), workload: kubernetesLow,
	},
	{
		name: "etcd-18089-compaction-on-delete", setup: one, fault: pause(allMembers),
		workload: workload{"EtcdDelete", traffic.EtcdDelete, traffic.Profile{
			KeyValue: &traffic.KeyValueMedium, Watch: &traffic.WatchDefault,
			Compaction: &traffic.CompactionFrequent,
		}},
	},
	{
		name: "etcd-19179-watch-at-compaction", setup: one, fault: killDuringCompaction,
		workload: workload{"KubernetesCreateDelete", traffic.KubernetesCreateDelete, traffic.Profile{
			KeyValue: &traffic.KeyValueVeryLow, Watch: &traffic.WatchDefault,
		}},
	},
	{
		name: "etcd-20221-watch-on-future-revision", setup: lagging, snapshots: 1,
		fault: partitionUntilSnapshot(1),
		workload: workload{"EtcdFutureWatches", traffic.EtcdPut, traffic.Profile{
			KeyValue: &traffic.KeyValueHigh,
			Watch: &traffic.Watch{
				MemberClientCount: 6, ClusterClientCount: 2,
				RevisionOffsetRange: traffic.Range{Min: 50, Max: 100},
			},
		}},
	},
	{name: "etcd-20418-stale-read-after-pause", setup: three, fault: pause(leader)},
}

func previousRelease(t *testing.T) []string {
	return []string{harness.Release(t, *previousFlag), "serve"}
}

func etcd(t *testing.T) []string { return []string{harness.Program(t, "3.7")} }
