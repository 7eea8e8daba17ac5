package installers

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/lab/load"
)

// TestBitnamiChart12 has the settings of APISIX's chart 2.14.0.
func TestBitnamiChart12(t *testing.T) {
	if isolatedWithShell(t) {
		newBitnamiSet(t, 12,
			"ETCD_AUTO_COMPACTION_MODE=periodic", "ETCD_AUTO_COMPACTION_RETENTION=1h",
			"ETCD_AUTH_TOKEN=jwt,priv-key="+bitnamiTokens+"/jwt.key,sign-method=RS256,ttl=10m",
		).runContract(etcd36Image)
	}
}

// TestBitnamiChart8 has the settings of Milvus's chart 5.0.19.
func TestBitnamiChart8(t *testing.T) {
	if isolatedWithShell(t) {
		newBitnamiSet(t, 8,
			"ETCD_AUTO_COMPACTION_MODE=revision", "ETCD_AUTO_COMPACTION_RETENTION=1000",
			"ETCD_QUOTA_BACKEND_BYTES=4294967296", "ETCD_HEARTBEAT_INTERVAL=500",
			"ETCD_ELECTION_TIMEOUT=2500",
		).runContract(etcd35Image)
	}
}

// TestBitnamiWithoutPersistence changes the image of pods that lose their data in each restart.
func TestBitnamiWithoutPersistence(t *testing.T) {
	if !isolatedWithShell(t) {
		return
	}
	s := newBitnamiSet(t, 12)
	s.install(etcd36Image)
	s.image = bitnamiImage
	for _, m := range slices.Backward(s.pods()) {
		s.loseVolumes(m)
		s.create(m)
		s.awaitVoters()
	}
	s.awaitCutover()

	// Without a quorum, the job blocks only an upgrade that deletes a running pod.
	s.terminate(s.machines[:2]...)
	s.machines[0].run(s.preUpgradeJob())
	s.replicas = 1
	if out, err := s.machines[0].tryRun(s.preUpgradeJob()); err == nil ||
		!strings.Contains(out, "would delete "+s.machines[2].name) {
		t.Errorf("a scale-down without a quorum: %s", out)
	}
}

// TestBitnamiOffline follows the guide's steps for an etcd before 3.5.8, which ETCD35_BIN can name.
func TestBitnamiOffline(t *testing.T) {
	if !isolatedWithShell(t) {
		return
	}
	s := newBitnamiSet(t, 8)
	s.install(etcd35Image)
	s.terminate(s.machines[2])
	s.terminate(s.machines[1])
	s.machines[0].stop() // the hook cannot remove the last member
	s.replicas, s.extraEnv = 0, []string{"KVORUM_ETCD_VERSION=3.5.5"}
	for _, replicas := range []int{1, 3} {
		s.upgrade(replicas)
		s.awaitVoters()
		// That release lists the members without credentials.
		_, err := s.machines[replicas-1].request(s.Ctx,
			"http://127.0.0.1:2379/v3/cluster/member/list", "{}")
		must(t, err)
		s.extraEnv = nil
	}
}

func (s *bitnamiSet) install(etcdImage string) {
	s.image = etcdImage
	s.create(s.pods()...)
	s.enableAuth(bitnamiPassword)
	s.write()
}

// runContract takes a release through its life, with an authorized and an anonymous writer.
func (s *bitnamiSet) runContract(etcdImage string) {
	began := time.Now()
	step := func(name string, do func()) {
		s.T.Logf("%5.1f s: %s", time.Since(began).Seconds(), name)
		do()
		s.awaitVoters()
	}
	step("install etcd", func() { s.install(etcdImage); s.fill() })
	anonymous, load := s.startAnonymousWriter(), s.startWriter()
	step("change the image", func() { s.upgrade(3); s.awaitCutover() })
	step("scale to 5", func() { s.upgrade(5) })
	step("scale to 3", func() { s.upgrade(3) })
	step("scale to 4, on a retained volume", func() { s.replicas = 4; s.create(s.machines[3]) })
	step("scale to 3", func() { s.upgrade(3) })
	step("lose a volume", func() { s.loseVolumes(s.machines[0]); s.create(s.machines[0]) })
	step("kill all pods", func() { s.kill(); s.create(s.pods()...) })
	step("delete all pods", func() { s.terminate(s.pods()...); s.create(s.pods()...) })
	s.verify(load)
	plain := s.extraEnv
	step("restore a snapshot", func() {
		name := s.runSnapshotJob(2000)[0]
		if s.version == 12 { // otherwise, ETCD_DISASTER_RECOVERY selects the newest
			s.extraEnv = slices.Concat(plain, []string{"ETCD_START_FROM_SNAPSHOT=yes",
				"ETCD_INIT_SNAPSHOTS_DIR=" + backupDir, "ETCD_INIT_SNAPSHOT_FILENAME=" + name})
		}
		s.loseVolumes(s.machines...)
		s.create(s.pods()...)
	})
	step("lose a volume, which must not restore again", func() {
		s.loseVolumes(s.machines[1])
		s.create(s.machines[1])
	})
	s.verify(load)
	step("install with a password", func() {
		s.loseVolumes(s.machines...)
		s.machines[0].remove(backupDir)
		s.keys, s.upgraded, s.extraEnv = 0, false, plain
		s.create(s.pods()...)
	})
	anonymous.Stop()
	s.kill()
	var usage syscall.Rusage
	must(s.T, syscall.Getrusage(syscall.RUSAGE_CHILDREN, &usage))
	s.T.Logf("%d writes kept, %d failed; %d anonymous writes failed; peak memory %d MiB",
		len(load.Acked()), load.Failed(), anonymous.Failed(), usage.Maxrss>>10)
	if n := anonymous.Succeeded(); slices.Max(n) > 0 || usage.Maxrss<<10 > bitnamiMemoryBytes {
		s.T.Errorf("%d anonymous writes succeeded, or a process exceeded the memory limit", n)
	}
}

// fill writes 16 MiB of incompressible values.
func (s *bitnamiSet) fill() {
	value := make([]byte, 512<<10)
	for i := range 32 {
		_, _ = rand.Read(value) // never fails
		s.machines[0].call("a large write", func(ctx context.Context, cl *client) error {
			_, err := cl.Put(ctx, fmt.Sprint("/large/", i), string(value))
			return err
		})
	}
}

const loadPrefix = "/load/"

// startWriter writes through each of the first three pods, whether it is up or not.
func (s *bitnamiSet) startWriter() *load.Writes {
	return load.Start(s.Ctx, s.T, load.Config{
		Writers: 3, Interval: 300 * time.Millisecond, Timeout: 2 * time.Second,
		Write: func(ctx context.Context, pod, n int) (w load.Write, err error) {
			err = s.machines[pod].tryCall(ctx, func(ctx context.Context, cl *client) error {
				w, err = load.Puts(loadPrefix, cl)(ctx, pod, n)
				return err
			})
			return w, err
		},
	})
}

// startAnonymousWriter uses the JSON gateway, as APISIX does. It holds requests until the member
// has joined, so some of them arrive at the earliest possible moment.
func (s *bitnamiSet) startAnonymousWriter() *load.Writes {
	return load.Start(s.Ctx, s.T, load.Config{
		Writers: 5, Interval: 200 * time.Millisecond, Timeout: 5 * time.Second,
		Write: func(ctx context.Context, pod, _ int) (load.Write, error) {
			_, err := s.machines[pod].request(ctx, "http://127.0.0.1:2379/v3/kv/put",
				`{"key":"YQ=="}`)
			return load.Write{}, err
		},
	})
}

func (s *bitnamiSet) verify(load *load.Writes) {
	if load.Stop(); len(load.Acked()) == 0 {
		s.T.Fatal(load.Err())
	}
	for _, m := range s.pods() {
		m.call("reading the writes", func(ctx context.Context, cl *client) error {
			resp, err := cl.Get(ctx, loadPrefix, clientv3.WithPrefix())
			if err == nil {
				must(s.T, load.CheckPuts(m.name, resp.Kvs))
			}
			return err
		})
	}
}

// TestBitnamiTLS runs the probe and the jobs with mutual TLS.
func TestBitnamiTLS(t *testing.T) {
	if !isolatedWithShell(t) {
		return
	}
	s := newBitnamiSet(t, 12)
	s.issueCertificates(bitnamiSecrets, bitnamiUser)
	for _, flag := range tlsFlags(bitnamiSecrets) {
		name, value, _ := strings.Cut(flag[2:], "=")
		name = strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
		s.extraEnv = append(s.extraEnv, "ETCD_"+name+"="+value)
	}
	s.image, s.replicas, s.User, s.Password = bitnamiImage, 1, "root", bitnamiPassword
	s.create(s.pods()...)
	s.create(s.machines[1]) // as after "kubectl scale", the pod is not in ETCD_INITIAL_CLUSTER
	s.replicas = 2
	s.awaitVoters()
	s.upgrade(1)
	s.awaitVoters()
	s.runSnapshotJob(2000)
	s.runSnapshotJob(2001)
	s.write()
	if names := s.runSnapshotJob(2002); len(names) != 2 {
		t.Errorf("expected the new snapshot and one more, got %v", names)
	}

	// A cluster that has gone back in time must not rotate the later snapshot away.
	s.loseVolumes(s.machines...)
	s.extraEnv = append(s.extraEnv, "ETCD_START_FROM_SNAPSHOT=yes",
		"ETCD_INIT_SNAPSHOTS_DIR="+backupDir, "ETCD_INIT_SNAPSHOT_FILENAME=db-2001-01-01_00-00")
	s.create(s.pods()...)
	s.runSnapshotJob(2003)
	if names := s.runSnapshotJob(2004); !slices.Contains(names, "db-2002-01-01_00-00") {
		t.Errorf("the job left %v", names)
	}
}

// TestBitnamiVariables runs a single container, as a compose file does.
func TestBitnamiVariables(t *testing.T) {
	if !isolatedWithShell(t) {
		return
	}
	const (
		open    = "ALLOW_NONE_AUTHENTICATION=yes "
		restore = open + "ETCD_START_FROM_SNAPSHOT=yes "
		conf    = "/opt/bitnami/etcd/conf"
	)
	s := newBitnamiSet(t, 8)
	m := s.machines[0]
	with := func(env string, command ...string) container {
		return container{
			image: bitnamiImage, command: command, env: strings.Fields(env),
			mounts: []string{bitnamiVolume, conf},
		}
	}
	must(t, copyFile(m.path(bitnamiSecrets+"/root"), m.path(conf+"/sub/db-2000-01-01_00-00")))
	for env, want := range map[string]string{
		"": "ETCD_ROOT_PASSWORD is not set",
		open + "ETCD_DISASTER_RECOVERY=yes ETCD_SNAPSHOTS_DIR=" + conf: "in a subdirectory",

		open + "ETCD_ROOT_PASSWORD_FILE=/none":       "/none is missing",
		open + "ETCD_CFG_CA_FILE=/ca":                "ca-file",
		open + "ETCD_START_FROM_SNAPSHOT=on":         "expected yes or no",
		open + "ETCD_DISASTER_RECOVERY=yes":          "cannot list the snapshots",
		restore:                                      "requires ETCD_INIT_SNAPSHOT_FILENAME",
		restore + "ETCD_INIT_SNAPSHOT_FILENAME=none": "/init-snapshot/none",
	} {
		if out, err := m.tryRun(with(env)); err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: expected a failure with %q, got %s", env, want, out)
		}
	}
	m.start(with(open + "ETCD_ENABLE_V2=true ETCD_DATA_DIR=/ignored ETCD_CFG_LOG_LEVEL=warn"))
	s.write()

	// A password also closes an existing store, with a configuration file and with another command.
	must(t, os.WriteFile(m.path(conf+"/etcd.yaml"), []byte("{data-dir: "+s.dataDir+
		", bcrypt-cost: 4, listen-metrics-urls: 'http://127.0.0.1:2381'}"), 0o644))
	password := "ETCD_ROOT_PASSWORD=" + bitnamiPassword
	if out, _ := m.tryRun(with(open + "ETCD_CLIENT_CERT_AUTH=true")); !strings.Contains(out,
		"set client-cert-auth in that file") {
		t.Errorf("a variable that the file disables: %s", out)
	}
	m.start(with(password, bitnamiScripts+"entrypoint.sh", "etcd"))
	m.member.probes = []string{"http://127.0.0.1:2381/readyz"}
	s.User, s.Password = "root", bitnamiPassword
	m.awaitReady()
	s.write()
	out, _ := m.tryRun(with("", "etcdctl", "put", "k", "v"))
	if !strings.Contains(out, "user name") {
		t.Errorf("an anonymous write: %s", out)
	}
	m.run(with(password, "/bin/bash", "-ec", "cd /opt/bitnami/scripts; . ./libetcd.sh; "+
		". ./etcd-env.sh; etcdctl $(etcdctl_auth_flags) defrag"))
	if strings.Contains(m.api.Logged(), bitnamiPassword) {
		t.Error("the log contains the root password")
	}
}

// TestBitnamiDataDir replaces one of the older images, which obey ETCD_DATA_DIR.
func TestBitnamiDataDir(t *testing.T) {
	if !isolatedWithShell(t) {
		return
	}
	s := newBitnamiSet(t, 8)
	m := s.machines[0]
	m.makeDir("/data", bitnamiUser)
	c := container{
		user: bitnamiUser, mounts: []string{bitnamiVolume, "/data"},
		env: []string{"ALLOW_NONE_AUTHENTICATION=yes", "ETCD_DATA_DIR=/data"},
	}
	for _, c.image = range []string{etcd35Image, bitnamiImage, bitnamiImage} {
		m.start(c)
		s.write()
	}
	m.stop()
	m.makeDir(s.dataDir+"/member", bitnamiUser)
	m.makeDir(s.dataDir, bitnamiUser)
	if out, err := m.tryRun(c); err == nil || !strings.Contains(out, "both /data") {
		t.Errorf("with data in both directories: %s", out)
	}

	m.remove("/data/member")
	c.mounts, s.keys = c.mounts[1:], 0
	m.start(c)
	if s.write(); !m.exists("/data/member") {
		t.Error("a new member does not use its only volume")
	}
}
