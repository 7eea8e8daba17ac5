package installers

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.yaml.in/yaml/v3"

	"github.com/kvorum/kvorum/lab/harness/fakekubelet"
)

var kubeadmFlag = flag.String("kubeadm", "",
	"directory with kubeadm and kube-apiserver 1.34, for TestRealKubeadm")

const (
	apiAddress   = fakekubelet.NodeAddress + ":6443"
	manifestsDir = "/etc/kubernetes/manifests"
	// etcdTag is the tag under which kubeadm runs etcd36Image.
	etcdTag = "3.6.5-0"

	initConfig = `apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: %s}
nodeRegistration: {name: %s, criSocket: "unix:///unused.sock"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: %s
controlPlaneEndpoint: "` + apiAddress + `"
encryptionAlgorithm: ECDSA-P256
imageRepository: localhost/kubernetes
etcd: {local: {imageRepository: localhost/kvorum, imageTag: %s}}
`
	joinConfig = `apiVersion: kubeadm.k8s.io/v1beta4
kind: JoinConfiguration
controlPlane: {localAPIEndpoint: {advertiseAddress: %s}}
nodeRegistration: {name: %s, criSocket: "unix:///unused.sock"}
discovery: {file: {kubeConfigPath: /etc/kubernetes/admin.conf}}
`
)

// realKubeadm runs the phases of kubeadm that involve etcd, each in a chroot to its machine's
// directory. One real API server stores its data in the cluster. The test acts as the kubelets.
type realKubeadm struct {
	*site
	version string
	api     *http.Client
	server  *exec.Cmd
	// serverLog may be read only while the server is stopped.
	serverLog bytes.Buffer
	// synced holds the manifests that the kubelets have processed, by path.
	synced map[string]string
}

func TestRealKubeadm(t *testing.T) {
	if *kubeadmFlag == "" {
		t.Skip("requires -kubeadm=DIR")
	}
	if !isolated(t) {
		return
	}
	version, err := exec.Command(*kubeadmFlag+"/kubeadm", "version", "-o", "short").Output()
	must(t, err)
	t.Logf("kubeadm %s", version)
	in := &realKubeadm{site: newSite(t), version: strings.TrimSpace(string(version))}
	in.dataDir = kubeadmDataDir
	for _, m := range in.machines {
		m.installCp()
	}
	defer func() {
		in.stopAPIServer()
		if log := in.serverLog.String(); t.Failed() {
			t.Logf("end of the API server's log:\n%s", log[max(0, len(log)-3000):])
		}
	}()
	in.runLifecycle(in, etcd36Image)
}

// installCp copies cp and its libraries to the machine, because kubeadm runs it in the chroot.
func (m *machine) installCp() {
	cp, err := exec.LookPath("cp")
	must(m.t, err)
	libraries, err := exec.Command("ldd", cp).Output()
	must(m.t, err)
	for _, path := range append(strings.Fields(string(libraries)), cp) {
		if filepath.IsAbs(path) {
			must(m.t, copyFile(path, m.path(path)))
		}
	}
	must(m.t, copyFile(os.DevNull, m.path(os.DevNull))) // an empty file, for its standard input
}

// run runs kubeadm on a machine, and acts as the machine's kubelet in the meantime.
func (in *realKubeadm) run(m *machine, args string) {
	in.T.Helper()
	ctx, cancel := context.WithTimeout(in.T.Context(), poll.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, *kubeadmFlag+"/kubeadm",
		append(strings.Fields(args), "--v=5", "--rootfs", m.root)...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	must(in.T, cmd.Start())
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	for tick := time.Tick(poll.Interval); ; in.syncPods(m) {
		select {
		case <-tick:
		case err := <-done:
			if err != nil {
				in.T.Fatalf("kubeadm %s: %v\n%s", args, err, out.Bytes()[max(0, out.Len()-4000):])
			}
			in.syncPods(m)
			return
		}
	}
}

// syncPods runs a changed etcd manifest, and publishes the mirror pods of all changed manifests.
func (in *realKubeadm) syncPods(m *machine) {
	paths, _ := filepath.Glob(m.path(manifestsDir + "/*.yaml"))
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil || !bytes.HasSuffix(text, []byte("status: {}\n")) || // being replaced
			in.synced[path] == string(text) {
			continue
		}
		in.synced[path] = string(text)
		if filepath.Base(path) == "etcd.yaml" {
			c := parseStaticPod(in.T, string(text))
			c.image = map[string]string{
				"localhost/kvorum/etcd:" + etcdTag: etcd36Image,
				in.configs[kvorumImage].Name:       kvorumImage,
			}[c.image]
			m.start(c)
		}
		if in.server != nil {
			in.publishMirrorPod(m, text)
		}
	}
}

func (in *realKubeadm) publishMirrorPod(m *machine, manifest []byte) {
	var pod map[string]any
	must(in.T, yaml.Unmarshal(manifest, &pod))
	meta := pod["metadata"].(map[string]any)
	name := fmt.Sprint(meta["name"], "-", m.name)
	annotations, _ := meta["annotations"].(map[string]any)
	if annotations == nil {
		annotations = map[string]any{}
	}
	annotations["kubernetes.io/config.hash"] = fmt.Sprintf("%x", sha256.Sum256(manifest))
	annotations["kubernetes.io/config.mirror"] = "true"
	meta["name"], meta["annotations"] = name, annotations
	pod["spec"].(map[string]any)["nodeName"] = m.name
	const pods = "/api/v1/namespaces/kube-system/pods"
	in.send(http.MethodDelete, pods+"/"+name+"?gracePeriodSeconds=0", nil, http.StatusNotFound)
	in.send(http.MethodPost, pods, pod, http.StatusConflict)
	in.send(http.MethodPatch, pods+"/"+name+"/status",
		map[string]any{"status": map[string]any{"phase": "Running"}}, 0)
}

// send repeats a request to the API server until it succeeds or fails with the given status.
func (in *realKubeadm) send(method, path string, object any, accepted int) {
	in.T.Helper()
	var body []byte
	if object != nil {
		var err error
		body, err = json.Marshal(object)
		must(in.T, err)
	}
	in.Until(method+" "+path, func(ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, method, "https://"+apiAddress+path,
			bytes.NewReader(body))
		must(in.T, err)
		req.Header.Set("Authorization", "Bearer kubelet")
		if method == http.MethodPatch {
			req.Header.Set("Content-Type", "application/merge-patch+json")
		}
		resp, err := in.api.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if resp.StatusCode >= 300 && resp.StatusCode != accepted {
			err = fmt.Errorf("%s: %s", resp.Status, text)
		}
		return err
	})
}

func (in *realKubeadm) startAPIServer() {
	first := in.machines[0]
	pki := first.path("/etc/kubernetes/pki")
	must(in.T, os.WriteFile(pki+"/tokens.csv", []byte("kubelet,kubelet,1,system:masters\n"), 0o600))
	var endpoints []string
	for _, m := range in.running() {
		endpoints = append(endpoints, m.clientURL())
	}
	in.server = exec.Command(*kubeadmFlag+"/kube-apiserver",
		"--bind-address="+fakekubelet.NodeAddress, "--advertise-address="+fakekubelet.NodeAddress,
		"--service-cluster-ip-range=10.96.0.0/16", "--token-auth-file=tokens.csv",
		"--tls-cert-file=apiserver.crt", "--tls-private-key-file=apiserver.key",
		"--client-ca-file=ca.crt", "--service-account-issuer=test",
		"--service-account-key-file=sa.pub", "--service-account-signing-key-file=sa.key",
		"--etcd-servers="+strings.Join(endpoints, ","), "--etcd-cafile=etcd/ca.crt",
		"--etcd-certfile=apiserver-etcd-client.crt", "--etcd-keyfile=apiserver-etcd-client.key",
		"--watch-cache=false", "--enable-priority-and-fairness=false")
	in.server.Dir, in.server.Stderr = pki, &in.serverLog
	must(in.T, in.server.Start())
	config, err := transport.TLSInfo{TrustedCAFile: pki + "/ca.crt"}.ClientConfig()
	must(in.T, err)
	in.api = &http.Client{Transport: &http.Transport{TLSClientConfig: config}}
	in.send(http.MethodGet, "/readyz", nil, 0)
}

func (in *realKubeadm) stopAPIServer() {
	if in.server != nil {
		_, _ = in.server.Process.Kill(), in.server.Wait()
		in.server = nil
	}
}

// configure writes the machine's configuration for the init phases.
func (in *realKubeadm) configure(m *machine, image string) {
	tag := etcdTag
	if image == kvorumImage {
		_, tag, _ = strings.Cut(in.configs[image].Name, ":")
	}
	m.makeDir("/tmp", 0)
	must(in.T, os.WriteFile(m.path("/init.yaml"),
		fmt.Appendf(nil, initConfig, m.ip, m.name, in.version, tag), 0o600))
}

// register creates the files and objects that a control plane node has besides etcd's.
func (in *realKubeadm) register(m *machine) {
	in.run(m, "init phase control-plane all --config /init.yaml")
	in.send(http.MethodPost, "/api/v1/nodes",
		map[string]any{"metadata": map[string]any{"name": m.name}}, http.StatusConflict)
	m.makeDir("/var/lib/kubelet", 0)
	must(in.T, os.WriteFile(m.path("/var/lib/kubelet/instance-config.yaml"),
		[]byte("containerRuntimeEndpoint: unix:///unused.sock\n"), 0o600))
}

func (in *realKubeadm) install(image string) {
	in.stopAPIServer()
	in.synced = map[string]string{}
	for _, m := range in.machines {
		m.remove("/etc")
	}
	m := in.machines[0]
	in.configure(m, image)
	in.run(m, "init phase certs all --config /init.yaml")
	in.run(m, "init phase kubeconfig all --config /init.yaml")
	pki := m.path(kubeadmPKI)
	in.useTLS(pki+"/ca.crt", pki+"/healthcheck-client.crt", pki+"/healthcheck-client.key")
	in.run(m, "init phase etcd local --config /init.yaml")
	if want := (kubeadm{in.site}).staticPod(m, image); !reflect.DeepEqual(m.member, want) {
		in.T.Errorf("%s is outdated:\n%+v\nkubeadm generated:\n%+v",
			recordedManifest, want, m.member)
	}
	m.awaitReady()
	in.startAPIServer()
	in.publishMirrorPod(m, []byte(in.synced[m.path(manifestsDir+"/etcd.yaml")]))
	in.register(m)
	in.run(m, "init phase upload-config all --config /init.yaml")
	in.run(m, "init phase bootstrap-token --config /init.yaml")
	for _, m := range in.machines[1:] {
		in.join(m, image)
	}
}

// join uses the image in the cluster's configuration, which the last upgrade has set.
func (in *realKubeadm) join(m *machine, image string) {
	for _, name := range []string{
		"ca.crt", "ca.key", "sa.pub", "sa.key", "front-proxy-ca.crt", "front-proxy-ca.key",
		"etcd/ca.crt", "etcd/ca.key",
	} {
		path := "/etc/kubernetes/pki/" + name
		must(in.T, copyFile(in.machines[0].path(path), m.path(path)))
	}
	in.configure(m, image)
	must(in.T, os.WriteFile(m.path("/join.yaml"),
		fmt.Appendf(nil, joinConfig, m.ip, m.name), 0o600))
	in.run(m, "init phase certs all --config /init.yaml")
	in.run(m, "init phase kubeconfig all --config /init.yaml")
	in.run(m, "join phase etcd-join --config /join.yaml")
	m.awaitReady()
	in.register(m)
}

// restart follows the recipe: an upgrade for a change to Kvorum, and otherwise a new manifest.
func (in *realKubeadm) restart(m *machine, image string) {
	in.configure(m, image)
	in.run(m, "init phase upload-config kubeadm --config /init.yaml")
	switch {
	case image == m.member.image:
		m.start(m.member)
	case image == kvorumImage:
		in.run(m, "upgrade node phase control-plane --certificate-renewal=false")
	default:
		in.run(m, "init phase etcd local --config /init.yaml")
	}
	if m.member.image != image {
		in.T.Fatalf("kubeadm did not change the image of %s to %s", m.name, image)
	}
	m.awaitReady()
}

func (in *realKubeadm) reset(m *machine) {
	in.run(m, "reset phase remove-etcd-member")
	m.awaitExit()
	m.stop()
	if !m.isEmpty() {
		in.T.Fatalf("kubeadm did not empty the data directory of %s", m.name)
	}
	m.remove("/etc")
	maps.DeleteFunc(in.synced, func(path, _ string) bool { return strings.HasPrefix(path, m.root) })
	in.send(http.MethodDelete,
		"/api/v1/namespaces/kube-system/pods/etcd-"+m.name+"?gracePeriodSeconds=0", nil, 0)
}

func (in *realKubeadm) restore() {
	in.stopAPIServer()
	in.restoreAll()
	in.startAPIServer()
	in.send(http.MethodGet, "/api/v1/namespaces/kube-system/configmaps/kubeadm-config", nil, 0)
}
