package installers

import (
	"context"
	"errors"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	rke2DataDir = "/var/lib/rancher/rke2/server/db/etcd"
	rke2PKI     = "/var/lib/rancher/rke2/server/tls/etcd"
)

// TestRKE2 shows why Kvorum cannot replace RKE2's managed etcd, and replays the alternative: an
// external datastore that starts from RKE2's snapshot.
func TestRKE2(t *testing.T) {
	if !isolated(t) {
		return
	}
	c := newSite(t)
	c.dataDir = rke2DataDir
	c.issueCertificates(rke2PKI, 0)
	member := func(m *machine, image string, members ...*machine) container {
		return container{
			image: image, mounts: []string{c.dataDir, rke2PKI},
			probes: []string{"http://127.0.0.1:2381/health?serializable=true"},
			command: append([]string{
				"etcd", "--name=" + m.name, "--data-dir=" + c.dataDir,
				"--listen-client-urls=https://0.0.0.0:2379",
				"--advertise-client-urls=" + m.clientURL(),
				"--listen-peer-urls=" + m.peerURL(), "--initial-advertise-peer-urls=" + m.peerURL(),
				"--listen-metrics-urls=http://127.0.0.1:2381",
				"--initial-cluster=" + initialCluster(members...),
			}, tlsFlags(rke2PKI)...),
		}
	}
	server := c.machines[0]
	server.start(member(server, etcd36Image, server))
	server.awaitReady()
	const bootstrapKey = "/bootstrap/0123456789ab"
	server.call("saving the bootstrap data", func(ctx context.Context, cl *client) error {
		_, err := cl.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(bootstrapKey), "=", 0)).
			Then(clientv3.OpPut(bootstrapKey, "certificates")).Commit()
		return err
	})
	c.write()
	server.saveSnapshot()
	server.stop()

	// At startup, RKE2 opens member/snap/db with etcd's storage packages (pkg/etcd/store in K3s),
	// as etcdutl does. That must fail on Kvorum's directory, rather than return outdated data.
	readDatabase := container{
		image: kvorumImage, mounts: []string{c.dataDir},
		command: []string{"etcdutl", "hashkv", c.dataDir + "/member/snap/db"},
	}
	server.run(readDatabase)
	server.start(server.withImage(kvorumImage))
	server.awaitReady()
	c.awaitCutover()
	server.stop()
	if out, err := server.tryRun(readDatabase); err == nil {
		t.Errorf("etcd's storage packages opened Kvorum's data directory: %s", out)
	}

	c.dataDir = "/var/lib/kvorum"
	mounts := []string{backupDir, c.dataDir}
	for _, m := range c.machines {
		m.run(container{image: kvorumImage, mounts: mounts, command: []string{
			"kvorum", "snapshot", "restore", snapshotFile, "--name=" + m.name,
			"--data-dir=" + c.dataDir, "--initial-cluster=" + initialCluster(c.machines...),
		}})
	}
	for _, m := range c.machines {
		m.start(member(m, kvorumImage, c.machines...))
	}
	for _, m := range c.machines {
		m.awaitReady()
	}
	c.write()
	server.call("loading the bootstrap data", func(ctx context.Context, cl *client) error {
		found, err := cl.Get(ctx, "/bootstrap", clientv3.WithPrefix())
		if err == nil && (len(found.Kvs) != 1 || string(found.Kvs[0].Value) != "certificates") {
			err = errors.New("the bootstrap data is missing")
		}
		return err
	})
}
