package installers

import (
	"os"
	"strings"
	"testing"
)

const (
	k0sUser = 998
	k0sPKI  = "/var/lib/k0s/pki/etcd"
)

// k0s replays pkg/component/controller/etcd.go and pkg/backup/etcd_unix.go of k0s 1.37. k0s runs
// the binary on the host, for which the image stands in.
type k0s struct{ *site }

func TestK0s(t *testing.T) {
	if !isolated(t) {
		return
	}
	c := newSite(t)
	c.dataDir = "/var/lib/k0s/etcd"
	c.writeTokenKeys(k0sPKI)
	c.issueCertificates(k0sPKI, k0sUser)
	c.runLifecycle(k0s{c}, etcd37Image)

	// The placeholder file must keep etcd from starting, and must not damage the member.
	m := c.machines[1]
	m.start(m.withImage(etcd37Image))
	if m.awaitExit() == 0 {
		t.Error("etcd accepted Kvorum's data directory")
	}
	k0s{c}.restart(m, kvorumImage)
	c.write()
}

// hasJoined is k0s's test for a member that needs no join procedure.
func (in k0s) hasJoined(m *machine) bool {
	info, err := os.Stat(m.path(in.dataDir + "/member/snap/db"))
	return err == nil && !info.IsDir()
}

func (in k0s) supervise(m *machine, image string, flags ...string) {
	m.stop()
	m.makeDir(in.dataDir, k0sUser)
	suites := strings.Join([]string{
		"TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
		"TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
		"TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
	}, ",")
	m.start(container{
		image: image, user: k0sUser, env: []string{"_K0S_MANAGED=yes"},
		mounts: []string{k0sPKI, in.dataDir},
		command: append(append([]string{
			"etcd", "--name=" + m.name, "--data-dir=" + in.dataDir,
			"--listen-client-urls=https://127.0.0.1:2379",
			"--advertise-client-urls=https://127.0.0.1:2379",
			"--listen-peer-urls=" + m.peerURL(), "--initial-advertise-peer-urls=" + m.peerURL(),
			"--tls-min-version=TLS1.2", "--cipher-suites=" + suites, "--log-level=info",
			"--enable-pprof=false", "--auth-token=jwt,pub-key=" + k0sPKI + "/jwt.pub,priv-key=" +
				k0sPKI + "/jwt.key,sign-method=RS512,ttl=10m",
		}, tlsFlags(k0sPKI)...), flags...),
	})
}

// install starts the first controller, which never gets --initial-cluster, and joins the others.
func (in k0s) install(image string) {
	in.supervise(in.machines[0], image)
	in.machines[0].awaitReady()
	for _, m := range in.machines[1:] {
		in.join(m, image)
	}
}

func (in k0s) join(m *machine, image string) {
	if in.hasJoined(m) {
		in.T.Fatalf("k0s would skip the join of %s", m.name)
	}
	in.supervise(m, image, "--initial-cluster-state=existing",
		"--initial-cluster="+in.addLearner(m))
	in.promote(m)
}

func (in k0s) restart(m *machine, image string) {
	m.stop()
	if !in.hasJoined(m) {
		in.T.Fatalf("k0s would try to join %s again", m.name)
	}
	in.supervise(m, image)
	m.awaitReady()
}

func (in k0s) reset(m *machine) {
	in.removeMember(m, m)
	m.remove(in.dataDir)
}

func (in k0s) restore() {
	in.machines[0].restoreSnapshot(k0sUser, in.machines[0])
	in.install(kvorumImage)
}
