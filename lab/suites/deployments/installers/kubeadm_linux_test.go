package installers

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

const (
	kubeadmPKI     = "/etc/kubernetes/pki/etcd"
	kubeadmDataDir = "/var/lib/etcd"
	kubeadmBackup  = "/etc/kubernetes/tmp/kubeadm-backup-etcd"
	// recordedManifest is the output of "kubeadm init phase etcd local" for the first machine.
	// TestRealKubeadm checks it.
	recordedManifest = "testdata/kubeadm-etcd.yaml"
)

// kubeadm replays phases/etcd/local.go and phases/upgrade/staticpods.go of kubeadm.
type kubeadm struct{ *site }

func newKubeadm(t *testing.T) kubeadm {
	c := newSite(t)
	c.dataDir = kubeadmDataDir
	c.issueCertificates(kubeadmPKI, 0)
	return kubeadm{c}
}

func TestKubeadm(t *testing.T) {
	if isolated(t) {
		in := newKubeadm(t)
		in.runLifecycle(in, etcd36Image)
	}
}

// TestKubeadmJoinsEtcd adds a control plane node with Kvorum to a cluster that runs etcd.
func TestKubeadmJoinsEtcd(t *testing.T) {
	if !isolated(t) {
		return
	}
	in := newKubeadm(t)
	in.init(etcd36Image)
	in.write()
	in.join(in.machines[1], kvorumImage)
	in.write()
	in.reset(in.machines[1])
	in.write()
}

// TestKubeadmRollback replays the automatic rollback of a failed upgrade on a single control plane
// node: from Kvorum to etcd after the cutover, and from Kvorum to Kvorum.
func TestKubeadmRollback(t *testing.T) {
	if !isolated(t) {
		return
	}
	in := newKubeadm(t)
	m := in.machines[0]
	in.init(etcd36Image)
	for _, previous := range []string{etcd36Image, kvorumImage} {
		in.restart(m, previous)
		in.write()
		saved := in.keys
		in.restart(m, kvorumImage)
		in.write()
		in.awaitCutover()

		// kubeadm first restores only the manifest.
		m.start(m.withImage(previous))
		if previous != kvorumImage && m.awaitExit() == 0 {
			t.Fatal("etcd accepted the data directory after the cutover")
		}
		m.stop()
		m.remove(in.dataDir + "/member")
		must(t, os.CopyFS(m.path(in.dataDir), os.DirFS(m.path(kubeadmBackup))))
		m.start(m.member)
		m.awaitReady()
		in.keys = saved
		in.check()
	}
}

// staticPod is the part of a static pod manifest that the tests use.
type staticPod struct {
	Spec struct {
		Containers []struct {
			Image   string
			Command []string
			Mounts  []struct {
				Path string `yaml:"mountPath"`
			} `yaml:"volumeMounts"`
			Ports []struct {
				Name   string
				Number int `yaml:"containerPort"`
			}
			Startup   httpProbe `yaml:"startupProbe"`
			Liveness  httpProbe `yaml:"livenessProbe"`
			Readiness httpProbe `yaml:"readinessProbe"`
		}
	}
}

type httpProbe struct {
	Get struct{ Scheme, Host, Port, Path string } `yaml:"httpGet"`
}

// parseStaticPod returns the container of a manifest. Its image is the name in the manifest.
func parseStaticPod(t testing.TB, manifest string) container {
	var pod staticPod
	must(t, yaml.Unmarshal([]byte(manifest), &pod))
	spec := pod.Spec.Containers[0]
	c := container{image: spec.Image, command: spec.Command}
	for _, mount := range spec.Mounts {
		c.mounts = append(c.mounts, mount.Path)
	}
	for _, probe := range []httpProbe{spec.Startup, spec.Liveness, spec.Readiness} {
		get := probe.Get
		for _, port := range spec.Ports {
			if port.Name == get.Port {
				get.Port = fmt.Sprint(port.Number)
			}
		}
		c.probes = append(c.probes,
			strings.ToLower(get.Scheme)+"://"+get.Host+":"+get.Port+get.Path)
	}
	return c
}

// staticPod returns the container that "kubeadm init" or an upgrade would generate for a machine.
// After an upgrade, --initial-cluster lists only the member itself.
func (in kubeadm) staticPod(m *machine, image string) container {
	text, err := os.ReadFile(recordedManifest)
	must(in.T, err)
	first := in.machines[0]
	c := parseStaticPod(in.T,
		strings.NewReplacer(first.name, m.name, first.ip, m.ip).Replace(string(text)))
	c.image = image
	return c
}

func (in kubeadm) init(image string) {
	m := in.machines[0]
	in.preflight(m)
	m.start(in.staticPod(m, image))
	m.awaitReady()
}

func (in kubeadm) preflight(m *machine) {
	if m.makeDir(in.dataDir, 0); !m.isEmpty() {
		in.T.Fatalf("kubeadm would reject %s: %s is not empty", m.name, in.dataDir)
	}
}

func (in kubeadm) install(image string) {
	in.init(image)
	for _, m := range in.machines[1:] {
		in.join(m, image)
	}
}

func (in kubeadm) join(m *machine, image string) {
	in.preflight(m)
	c := in.staticPod(m, image)
	for i, arg := range c.command {
		if strings.HasPrefix(arg, "--initial-cluster=") {
			c.command[i] = "--initial-cluster=" + in.addLearner(m)
		}
	}
	c.command = append(c.command, "--initial-cluster-state=existing")
	m.start(c)
	in.promote(m)
}

// restart copies the data directory of the running member, replaces the manifest, and waits for the
// status of every member.
func (in kubeadm) restart(m *machine, image string) {
	in.Until("the backup of the data directory", func(context.Context) error {
		m.remove(kubeadmBackup)
		return os.CopyFS(m.path(kubeadmBackup), os.DirFS(m.path(in.dataDir)))
	})
	m.start(in.staticPod(m, image))
	m.awaitReady()
	for _, m := range in.running() {
		m.call("the status", func(ctx context.Context, c *client) error {
			_, err := c.Status(ctx, c.Endpoints()[0])
			return err
		})
	}
}

func (in kubeadm) reset(m *machine) {
	in.removeMember(m, in.machines[0])
	m.remove(in.dataDir)
}

func (in kubeadm) restore() { in.restoreAll() }
