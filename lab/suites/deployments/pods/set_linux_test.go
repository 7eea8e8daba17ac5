package pods

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/lab/harness/fakekubelet"
)

const (
	namespace = "default"
	// accountDir is where Kubernetes mounts the service account credentials.
	accountDir   = "/var/run/secrets/kubernetes.io/serviceaccount"
	pollInterval = 200 * time.Millisecond
)

// set is a fake StatefulSet controller. It starts and stops pods on a node and retains their
// volumes.
type set struct {
	t       *testing.T
	name    string
	service string // headless service that names the pods
	spec    fakekubelet.Spec
	node    *fakekubelet.Node
	volumes string
	account string // directory with the service account credentials
	peerTLS string // directory with the files of the Secret kvorum-peer
	environ []string

	mu       sync.Mutex
	replicas int                         // desired count; guarded by mu, as is pods
	pods     map[string]*fakekubelet.Pod // running or terminating
}

func newSet(t *testing.T, program, file string) *set {
	t.Helper()
	s := &set{
		t: t, volumes: t.TempDir(), account: t.TempDir(), pods: make(map[string]*fakekubelet.Pod),
	}
	must(t, s.read(file))
	var err error
	s.node, err = fakekubelet.NewNode(t.TempDir(), map[string]fakekubelet.Image{
		"kvorum": {Program: program, User: 65532},
	})
	must(t, err)
	s.serveAPI()
	s.createPeerSecret()
	closeNames, err := fakekubelet.ServeNames(s.lookup)
	must(t, err)
	t.Cleanup(func() { _ = closeNames() })
	t.Cleanup(func() { must(t, s.Scale(0)) })
	return s
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// read loads the StatefulSet from a manifest.
func (s *set) read(file string) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	for documents := yaml.NewDecoder(f); ; {
		var m struct {
			Kind     string
			Metadata struct{ Name string }
			Spec     struct {
				ServiceName string `yaml:"serviceName"`
				Replicas    int
				Template    struct{ Spec yaml.Node }
			}
		}
		if err := documents.Decode(&m); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if m.Kind != "StatefulSet" {
			continue
		}
		s.name, s.service, s.replicas = m.Metadata.Name, m.Spec.ServiceName, m.Spec.Replicas
		text, err := yaml.Marshal(&m.Spec.Template.Spec)
		if err != nil {
			return err
		}
		if s.spec, err = fakekubelet.ParseSpec(text); err != nil {
			return err
		}
		c := &s.spec.Containers[0]
		c.Mounts = append(c.Mounts, fakekubelet.Mount{Name: "account", Path: accountDir, ReadOnly: true})
	}
}

func (s *set) createPeerSecret() {
	s.peerTLS = s.t.TempDir()
	ca := certtest.NewAuthority(s.t, s.peerTLS, "ca")
	pair := ca.Issue("tls", s.service, s.service, "*."+s.service+"."+namespace+".svc")
	for _, file := range []string{ca.File, pair.Cert, pair.Key} {
		must(s.t, os.Chmod(file, 0o644)) // the pods run as another user
	}
}

// serveAPI starts a fake API server that reports the desired replica count to the service account.
func (s *set) serveAPI() {
	ca := certtest.NewAuthority(s.t, s.t.TempDir(), "ca")
	trusted, err := os.ReadFile(ca.File)
	must(s.t, err)
	pair := ca.Issue("api", "api", fakekubelet.NodeAddress)
	certificate, err := tls.LoadX509KeyPair(pair.Cert, pair.Key)
	must(s.t, err)
	listener, err := tls.Listen("tcp", net.JoinHostPort(fakekubelet.NodeAddress, "0"), &tls.Config{
		Certificates: []tls.Certificate{certificate},
	})
	must(s.t, err)
	api := &http.Server{Handler: http.HandlerFunc(s.serveStatefulSet),
		ReadHeaderTimeout: time.Second}
	go func() { _ = api.Serve(listener) }()
	s.t.Cleanup(func() { _ = api.Close() })
	for name, text := range map[string]string{
		"token": "secret", "namespace": namespace, "ca.crt": string(trusted),
	} {
		must(s.t, os.WriteFile(filepath.Join(s.account, name), []byte(text), 0o644))
	}
	_, port, err := net.SplitHostPort(listener.Addr().String())
	must(s.t, err)
	s.environ = []string{
		"KUBERNETES_SERVICE_HOST=" + fakekubelet.NodeAddress, "KUBERNETES_SERVICE_PORT=" + port,
	}
}

func (s *set) serveStatefulSet(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != "/apis/apps/v1/namespaces/"+namespace+"/statefulsets/"+s.name ||
		r.Header.Get("Authorization") != "Bearer secret" {
		w.WriteHeader(http.StatusForbidden)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprintf(w, `{"kind":"StatefulSet","spec":{"replicas":%d}}`, s.replicas)
}

// lookup resolves service and pod DNS names.
func (s *set) lookup(name string) (at []netip.Addr, found bool) {
	name, ok := strings.CutSuffix(name, "."+namespace+".svc.cluster.local")
	if !ok {
		return nil, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.pods {
		if name == p.Name+"."+s.service || name == s.service || name == s.name && p.Ready() {
			at = append(at, p.Address)
		}
	}
	return at, len(at) > 0 || name == s.name || name == s.service
}

// member returns the pod and member name for an ordinal.
func (s *set) member(ordinal int) string { return fmt.Sprintf("%s-%d", s.name, ordinal) }

// startLocked starts the pod with the given ordinal.
func (s *set) startLocked(ordinal int) (*fakekubelet.Pod, error) {
	name := s.member(ordinal)
	volume := filepath.Join(s.volumes, name)
	if err := os.MkdirAll(volume, 0o755); err != nil {
		return nil, err
	}
	p, err := s.node.Start(fakekubelet.Config{
		Name: name, Namespace: namespace, Spec: s.spec, Env: s.environ,
		Volumes: map[string]string{"data": volume, "account": s.account, "peer-tls": s.peerTLS},
	})
	s.pods[name] = p
	return p, err
}

// stop terminates a pod and waits for it to exit.
func (s *set) stop(p *fakekubelet.Pod) error {
	err := p.Stop()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.pods, p.Name)
	return err
}

// Scale sets the replica count. Pods start and stop concurrently, as with podManagementPolicy
// Parallel.
func (s *set) Scale(replicas int) error {
	s.mu.Lock()
	s.replicas = replicas
	wanted := make(map[string]bool)
	var failed error
	for i := range replicas {
		name := s.member(i)
		wanted[name] = true
		if s.pods[name] == nil {
			_, err := s.startLocked(i)
			failed = errors.Join(failed, err)
		}
	}
	var ending []*fakekubelet.Pod
	for name, p := range s.pods {
		if !wanted[name] {
			ending = append(ending, p)
		}
	}
	s.mu.Unlock()
	ends := make([]error, len(ending))
	var wait sync.WaitGroup
	for i, p := range ending {
		wait.Go(func() { ends[i] = s.stop(p) })
	}
	wait.Wait()
	return errors.Join(failed, errors.Join(ends...))
}

// Upgrade performs a rolling restart in descending ordinal order, waiting for readiness after each
// pod.
func (s *set) Upgrade() error {
	for i := s.replicas - 1; i >= 0; i-- {
		s.mu.Lock()
		p := s.pods[s.member(i)]
		s.mu.Unlock()
		if err := s.stop(p); err != nil {
			return err
		}
		s.mu.Lock()
		_, err := s.startLocked(i)
		s.mu.Unlock()
		if err != nil {
			return err
		}
		if err := s.AwaitReady(); err != nil {
			return err
		}
	}
	return nil
}

// AwaitReady waits until all pods are ready.
func (s *set) AwaitReady() error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		s.mu.Lock()
		ready := 0
		for _, p := range s.pods {
			if p.Ready() {
				ready++
			}
		}
		all := len(s.pods)
		s.mu.Unlock()
		if ready == all {
			return nil
		}
		select {
		case <-tick.C:
		case <-s.t.Context().Done():
			return s.t.Context().Err()
		}
	}
}

// logs copies the pods' logs to the test log.
func (s *set) logs() {
	for i := range 5 {
		name := s.member(i)
		text, _ := os.ReadFile(s.node.Log(namespace, name))
		s.t.Logf("%s:\n%s", name, text)
	}
}
