package installers

import (
	"context"
	"slices"
	"strings"
	"testing"
)

// TestInitScripts checks what k0smotron and HyperShift require. Before each start, a Bash script in
// the etcd image removes the member and adds it again, unless member/snap/db is a regular file.
func TestInitScripts(t *testing.T) {
	if !isolatedWithShell(t) {
		return
	}
	c := newSite(t)
	c.dataDir, c.byName = "/var/lib/data", true
	first, last := c.machines[0], c.machines[2]
	shell := func(script string) container {
		return container{
			image: shellImage, mounts: []string{c.dataDir},
			command: []string{"/bin/bash", "-ec", script},
			env:     []string{"ETCDCTL_ENDPOINTS=" + first.clientURL()},
		}
	}
	start := func(m *machine, image, state string) {
		pod := shell("/usr/bin/etcd")
		if pod.image = image; image != shellImage {
			pod.command = nil
		}
		pod.env = []string{
			"ETCD_NAME=" + m.name, "ETCD_DATA_DIR=" + c.dataDir,
			"ETCD_INITIAL_CLUSTER=" + initialCluster(c.machines...),
			"ETCD_INITIAL_CLUSTER_STATE=" + state, "ETCD_ADVERTISE_CLIENT_URLS=" + m.clientURL(),
			"ETCD_INITIAL_ADVERTISE_PEER_URLS=" + m.peerURL(),
			"ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379",
			"ETCD_LISTEN_PEER_URLS=http://0.0.0.0:2380",
		}
		m.start(pod)
	}
	restartAll := func() {
		for _, m := range slices.Backward(c.machines) {
			m.stop()
			m.run(shell("[[ -f " + c.dataDir + "/member/snap/db ]]"))
			start(m, shellImage, "new")
			m.awaitReady()
		}
		c.write()
	}
	for _, image := range []string{etcd36Image, shellImage} { // a migrated cluster, and a new one
		c.wipe()
		c.keys = 0
		for _, m := range c.machines {
			start(m, image, "new")
		}
		c.write()
		restartAll()
		c.awaitCutover()
		restartAll()
	}

	last.stop()
	last.remove(c.dataDir)
	id := last.run(shell("etcdctl member list | grep " + last.name + " | awk -F, '{print $1}'"))
	for _, change := range []string{
		"remove " + strings.Fields(id)[0], "add " + last.name + " --peer-urls " + last.peerURL(),
	} {
		c.Until(change, func(context.Context) error {
			_, err := last.tryRun(shell("etcdctl member " + change))
			return err
		})
	}
	start(last, shellImage, "existing")
	last.awaitReady()
	restartAll()

	// HyperShift exposes the metrics through etcd's gRPC proxy, from the same image.
	proxy, err := first.startPod("proxy",
		shell("etcd grpc-proxy start --metrics-addr=http://127.0.0.1:2381"))
	must(t, err)
	defer proxy.Stop()
	c.UntilTrue("the member's metrics at the proxy", func() bool {
		metrics, _ := first.request(t.Context(), "http://127.0.0.1:2381/metrics", "")
		return strings.Contains(metrics, "\nkvorum_")
	})
}
