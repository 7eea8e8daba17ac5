package installers

import (
	"context"
	"fmt"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

const (
	talosUser = 60
	talosPKI  = "/system/secrets/etcd"
)

// talos replays internal/app/machined/pkg/system/services/etcd.go and internal/pkg/etcd of Talos
// 1.14.
type talos struct{ *site }

func TestTalos(t *testing.T) {
	if !isolated(t) {
		return
	}
	c := newSite(t)
	c.dataDir = "/var/lib/etcd"
	c.issueCertificates(talosPKI, talosUser)
	c.runLifecycle(talos{c}, etcd37Image)
}

// startService starts the etcd service. Only a member with an empty data directory gets
// --initial-cluster.
func (in talos) startService(m *machine, image string, bootstrap bool) {
	m.makeDir(in.dataDir, talosUser)
	command := append([]string{
		"/usr/local/bin/etcd", "--name=" + m.name, "--data-dir=" + in.dataDir,
		"--auto-tls=false", "--peer-auto-tls=false", "--tls-min-version=TLS1.3",
		"--listen-peer-urls=https://0.0.0.0:2380", "--listen-client-urls=https://0.0.0.0:2379",
		"--listen-client-http-urls=https://0.0.0.0:2383",
		"--advertise-client-urls=" + m.clientURL(), "--initial-advertise-peer-urls=" + m.peerURL(),
		"--feature-gates=InitialCorruptCheck=true", "--feature-gates=CompactHashCheck=true",
		"--watch-progress-notify-interval=5s",
	}, tlsFlags(talosPKI)...)
	if image == kvorumImage {
		command = append(command, "--strict-health=true")
	}
	joining := m.isEmpty() && !bootstrap
	if joining {
		command = append(command, "--initial-cluster-state=existing",
			"--initial-cluster="+in.addLearner(m))
	} else if m.isEmpty() {
		command = append(command, "--initial-cluster-state=new",
			"--initial-cluster="+initialCluster(m))
	}
	m.start(container{
		image: image, command: command, user: talosUser, mounts: []string{talosPKI, in.dataDir},
		probes: []string{"https://127.0.0.1:2383/metrics"}, // for Prometheus; Talos uses a read
	})
	if joining {
		// Talos takes a member that serves this read for a voter.
		m.call("probing the learner", func(ctx context.Context, c *client) error {
			_, err := c.Get(ctx, "health")
			if rpctypes.ErrorDesc(err) != rpctypes.ErrorDesc(
				rpctypes.ErrGRPCNotSupportedForLearner) {
				return fmt.Errorf("got %v, want a rejection", err)
			}
			return nil
		})
		in.promote(m)
	}
	m.awaitReady()
}

func (in talos) install(image string) {
	for i, m := range in.machines {
		in.startService(m, image, i == 0)
	}
}

func (in talos) join(m *machine, image string) { in.startService(m, image, false) }

// restart forfeits leadership first, as an upgrade does.
func (in talos) restart(m *machine, image string) {
	m.call("forfeiting leadership", func(ctx context.Context, c *client) error {
		status, err := c.Status(ctx, c.Endpoints()[0])
		if err != nil || status.Leader != status.Header.MemberId {
			return err
		}
		list, err := c.MemberList(ctx)
		if err != nil {
			return err
		}
		for _, member := range list.Members {
			if member.ID != status.Leader {
				_, err = c.MoveLeader(ctx, member.ID)
				break
			}
		}
		return err
	})
	m.stop()
	in.startService(m, image, false)
}

func (in talos) reset(m *machine) {
	in.removeMember(m, m)
	m.remove(in.dataDir)
}

// restore replays "talosctl bootstrap --recover-from".
func (in talos) restore() {
	in.machines[0].restoreSnapshot(talosUser, in.machines[0])
	in.install(kvorumImage)
}
