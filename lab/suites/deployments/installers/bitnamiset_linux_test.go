package installers

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/kvorum/kvorum/lab/harness/fakekubelet"
)

const (
	bitnamiScripts  = "/opt/bitnami/scripts/etcd/"
	bitnamiSecrets  = "/opt/bitnami/etcd/secrets"
	bitnamiPassword = "a:root-password"
	// bitnamiMemoryBytes is the pods' memory limit. No cgroup enforces it, so the members get the
	// budget that they would derive from it, and the tests check their peak memory.
	bitnamiMemoryBytes = 256 << 20
)

// bitnamiSet plays Helm and the StatefulSet controller for Bitnami's unchanged chart 8 or 12, with
// a root password and the snapshot job.
type bitnamiSet struct {
	*site
	version  int
	image    string
	replicas int
	upgraded bool
	extraEnv []string
}

func newBitnamiSet(t *testing.T, version int, extraEnv ...string) *bitnamiSet {
	c := newSiteOf(t, 0, 5)
	c.dataDir, c.byName = bitnamiVolume+"/data", true
	c.writeTokenKeys(bitnamiTokens)
	for _, m := range c.machines {
		volume := m.path(bitnamiVolume)
		must(t, os.MkdirAll(volume, 0o700))
		must(t, syscall.Mount("volume", volume, "tmpfs", 0, "size=1g"))
		t.Cleanup(func() { must(t, syscall.Unmount(volume, syscall.MNT_DETACH)) })
		for _, dir := range []string{bitnamiVolume, bitnamiTokens, bitnamiSecrets, backupDir} {
			m.makeDir(dir, bitnamiUser)
		}
		must(t, os.WriteFile(m.path(bitnamiSecrets+"/root"), []byte(bitnamiPassword), 0o644))
	}
	return &bitnamiSet{site: c, version: version, replicas: 3, extraEnv: extraEnv}
}

func (s *bitnamiSet) pods() []*machine { return s.machines[:s.replicas] }

// job returns a container with the variables that all of the chart's containers have.
func (s *bitnamiSet) job(command ...string) container {
	password := "ETCD_ROOT_PASSWORD=" + bitnamiPassword
	if s.version == 12 {
		password = "ETCD_ROOT_PASSWORD_FILE=" + bitnamiSecrets + "/root"
	}
	return container{
		image: bitnamiImage, user: bitnamiUser, command: command,
		mounts: []string{bitnamiSecrets, backupDir}, env: []string{"ETCD_ON_K8S=yes", password},
	}
}

func (s *bitnamiSet) pod(m *machine) container {
	c := s.job()
	c.image, c.mounts = s.image, append(c.mounts, bitnamiVolume, bitnamiTokens)
	c.env = append(c.env, "MY_POD_NAME="+m.name, "MY_STS_NAME=node", "ETCD_NAME="+m.name,
		"ALLOW_NONE_AUTHENTICATION=no", "ETCD_DISASTER_RECOVERY=yes",
		"ETCD_SNAPSHOTS_DIR="+backupDir, "ETCD_DATA_DIR="+s.dataDir, "ETCD_LOG_LEVEL=info",
		"ETCD_CLUSTER_DOMAIN="+domain[1:],
		"ETCD_ADVERTISE_CLIENT_URLS="+m.clientURL()+","+s.url(domain[1:], 2379),
		"ETCD_LISTEN_CLIENT_URLS="+s.url("0.0.0.0", 2379),
		"ETCD_INITIAL_ADVERTISE_PEER_URLS="+m.peerURL(),
		"ETCD_LISTEN_PEER_URLS="+s.url("0.0.0.0", 2380),
		"ETCD_INITIAL_CLUSTER_TOKEN=etcd-cluster-k8s",
		"ETCD_INITIAL_CLUSTER="+initialCluster(s.pods()...),
		"ETCD_BCRYPT_COST=4", fmt.Sprint("KVORUM_MEMORY_BUDGET=", bitnamiMemoryBytes/10*9))
	switch c.env = append(c.env, s.extraEnv...); {
	case s.version == 12:
		c.probes = []string{s.url(m.ip, 2379) + "/livez"}
	case s.upgraded:
		c.env = append(c.env, "ETCD_INITIAL_CLUSTER_STATE=existing")
	default:
		c.env = append(c.env, "ETCD_INITIAL_CLUSTER_STATE=new")
	}
	return c
}

// script returns a container that runs a script as if it were in the pod of m.
func (m *machine) script(name string) container {
	c := m.withImage(bitnamiImage)
	c.command = []string{bitnamiScripts + name}
	return c
}

// create starts pods in parallel, and waits for their readiness.
func (s *bitnamiSet) create(pods ...*machine) {
	for _, m := range pods {
		m.start(s.pod(m))
	}
	for _, m := range pods {
		if m.awaitReady(); s.image == bitnamiImage {
			s.Until("the readiness probe of "+m.name, func(context.Context) error {
				_, err := m.tryRun(m.script("healthcheck.sh"))
				return err
			})
		}
	}
}

// terminate deletes pods in parallel. Chart 8 first runs its hook, which may fail.
func (s *bitnamiSet) terminate(pods ...*machine) {
	hooks := map[*machine]*fakekubelet.Pod{}
	for _, m := range pods {
		if s.version == 8 && m.member.image != bitnamiImage {
			s.removeMember(m, m) // as Bitnami's own hook does
		} else if s.version == 8 {
			hook, err := m.startPod(m.name+"-hook", m.script("prestop.sh"))
			must(s.T, err)
			hooks[m] = hook
		}
	}
	for _, m := range pods {
		if hook := hooks[m]; hook != nil {
			s.awaitExit(hook)
			must(s.T, hook.Stop())
		}
		m.stop()
	}
}

// upgrade is "helm upgrade" to Kvorum's image and a number of replicas.
func (s *bitnamiSet) upgrade(replicas int) {
	before, kept := s.replicas, min(s.replicas, replicas)
	s.image, s.replicas, s.upgraded = bitnamiImage, replicas, true
	if s.version == 12 {
		s.machines[0].run(s.preUpgradeJob())
		for _, m := range s.machines[kept:before] {
			s.UntilTrue(m.name+" to avoid a restart, in which it would rejoin", func() bool {
				return strings.Contains(m.api.Logged(), "delaying the exit") &&
					m.pod.States()[0].Running
			})
		}
	}
	s.terminate(s.machines[kept:before]...)
	s.create(s.machines[kept:replicas]...)
	for _, m := range slices.Backward(s.machines[:kept]) {
		s.terminate(m)
		s.create(m)
	}
}

func (s *bitnamiSet) preUpgradeJob() container {
	job := s.job(bitnamiScripts+"entrypoint.sh", bitnamiScripts+"preupgrade.sh")
	job.env = append(append(job.env, s.extraEnv...), "ETCD_INITIAL_CLUSTER="+
		strings.ReplaceAll(initialCluster(s.pods()...), ":2380", ":2379"))
	return job
}

// awaitVoters waits until the pods are the only members, and all of them vote.
func (s *bitnamiSet) awaitVoters() {
	s.machines[0].call("the member list", func(ctx context.Context, cl *client) error {
		list, err := cl.MemberList(ctx)
		if err == nil && len(list.Members) != s.replicas {
			err = fmt.Errorf("expected %d members: %v", s.replicas, list.Members)
		}
		return err
	})
	s.write()
}

// loseVolumes kills pods, and empties their volumes.
func (s *bitnamiSet) loseVolumes(pods ...*machine) {
	for _, m := range pods {
		if m.pod != nil {
			m.pod.Signal(os.Kill)
		}
		m.stop()
		m.remove(s.dataDir)
	}
}

// runSnapshotJob runs the job, and gives the new snapshot a name with the year. It returns the
// names of all snapshots.
func (s *bitnamiSet) runSnapshotJob(year int) (names []string) {
	m, job := s.machines[0], s.job(bitnamiScripts+"snapshot.sh")
	job.env = append(append(job.env, s.extraEnv...), "MY_STS_NAME=node",
		"ETCD_CLUSTER_DOMAIN="+domain[1:], "ETCD_SNAPSHOT_HISTORY_LIMIT=1",
		"ETCD_SNAPSHOTS_DIR="+backupDir)
	m.run(job)
	dir := m.path(backupDir) + "/"
	names, err := fs.Glob(os.DirFS(dir), "*")
	must(s.T, err)
	last, name := len(names)-1, fmt.Sprintf("db-%d-01-01_00-00", year)
	must(s.T, os.Rename(dir+names[last], dir+name))
	return append(names[:last], name)
}
