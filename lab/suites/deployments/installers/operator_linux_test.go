package installers

import (
	"context"
	"fmt"
	"slices"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// operator replays internal/controller of etcd-io/etcd-operator 0.2. The operator has no backup or
// restore operation, so those steps use etcdctl and etcdutl.
type operator struct {
	*site
	// configMap holds the variables that every pod reads when it starts.
	configMap []string
}

func TestEtcdOperator(t *testing.T) {
	if !isolated(t) {
		return
	}
	c := newSite(t)
	c.dataDir, c.byName = "/var/lib/etcd", true
	c.runLifecycle(&operator{site: c}, etcd36Image)
}

func (in *operator) scale(state string, replicas int) {
	in.configMap = []string{
		"ETCD_INITIAL_CLUSTER_STATE=" + state, "ETCD_DATA_DIR=" + in.dataDir,
		"ETCD_INITIAL_CLUSTER=" + initialCluster(in.machines[:replicas]...),
	}
}

func (in *operator) startPod(m *machine, image string) {
	command := []string{
		"/usr/local/bin/etcd", "--name=" + m.name,
		"--listen-peer-urls=http://0.0.0.0:2380", "--listen-client-urls=http://0.0.0.0:2379",
		"--initial-advertise-peer-urls=" + m.peerURL(), "--advertise-client-urls=" + m.clientURL(),
	}
	m.start(container{
		image: image, command: command, env: in.configMap, mounts: []string{in.dataDir},
	})
}

func (in *operator) install(image string) {
	in.scale("new", 1)
	in.restart(in.machines[0], image)
	for _, m := range in.machines[1:] {
		in.join(m, image)
	}
}

// join promotes the learner once its status shows 90% of the revision of a voter.
func (in *operator) join(m *machine, image string) {
	in.addLearner(m)
	in.scale("existing", slices.Index(in.machines, m)+1)
	in.startPod(m, image)
	var revision int64
	in.machines[0].call("the status", func(ctx context.Context, c *client) error {
		status, err := c.Status(ctx, c.Endpoints()[0])
		if err == nil {
			revision = status.Header.Revision
		}
		return err
	})
	m.call("the learner's health", func(ctx context.Context, c *client) error {
		if _, err := c.Get(ctx, "health", clientv3.WithSerializable()); err != nil {
			return err
		}
		status, err := c.Status(ctx, c.Endpoints()[0])
		if err == nil && (!status.IsLearner || status.Header.Revision*10 < revision*9) {
			err = fmt.Errorf("not a learner that has caught up: %v", status)
		}
		return err
	})
	in.promote(m)
}

func (in *operator) restart(m *machine, image string) {
	in.startPod(m, image)
	m.awaitReady()
}

func (in *operator) reset(m *machine) {
	in.removeMember(m, in.machines[0])
	in.scale("existing", slices.Index(in.machines, m))
	m.remove(in.dataDir)
}

func (in *operator) restore() { in.restoreAll() }
