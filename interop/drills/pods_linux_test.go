package drills

import (
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/interop/harness"
)

// mountServiceAccount gives all members the files of a service account, in the test's private mount
// namespace. It returns the certificate of the API server.
func mountServiceAccount(t *testing.T) certtest.Pair {
	const dir = "/var/run/secrets/kubernetes.io/serviceaccount"
	// The mount can hide resolv.conf, so download the modules of the programs first.
	harness.Program(t, "3.7")
	harness.MountMemory(t, "/var/run", "1m")
	harness.Must(t, os.MkdirAll(dir, 0o700))
	for _, name := range []string{"token", "namespace"} {
		certtest.Replace(t, filepath.Join(dir, name), []byte("drill"))
	}
	return certtest.NewAuthority(t, dir, "ca").Issue("api", "api", "127.0.0.1")
}

// serveStatefulSet starts an API server that has only the StatefulSet, and returns the variables
// with which pods find it.
func (d *drill) serveStatefulSet(t testing.TB) (env []string) {
	if !harness.CanMount() {
		t.Skip("pods require root, to mount their service account")
	}
	d.replicas.Store(int32(d.voters))
	api := httptest.NewUnstartedServer(http.HandlerFunc(
		func(w http.ResponseWriter, _ *http.Request) {
			var timeout time.Duration
			if d.podsWait.Load() {
				timeout = *patience
			}
			fmt.Fprintf(w, `{"metadata": {"annotations": {"kvorum/can-stop-timeout": "%v"}}, `+
				`"spec": {"replicas": %d}}`, timeout, d.replicas.Load())
		}))
	pair, err := tls.LoadX509KeyPair(d.apiServer.Cert, d.apiServer.Key)
	harness.Must(t, err)
	api.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	api.Config.ErrorLog = log.New(io.Discard, "", 0) // members are killed during handshakes
	api.StartTLS()
	t.Cleanup(api.Close)
	host, port, err := net.SplitHostPort(api.Listener.Addr().String())
	harness.Must(t, err)
	return []string{"KUBERNETES_SERVICE_HOST=" + host, "KUBERNETES_SERVICE_PORT=" + port}
}

// podArgs returns the chart's arguments, with a list of addresses instead of the headless service.
func (d *drill) podArgs() []string {
	var peers []string
	for _, m := range d.Members {
		peers = append(peers, m.Peer)
	}
	args := []string{
		"--statefulset=kvorum", "--initial-cluster-token=kvorum",
		fmt.Sprint("--bootstrap-expect=", d.voters), "--discover=" + strings.Join(peers, ","),
	}
	if d.has(secured) {
		args = append(args, "--join-user=root:"+rootPassword)
	}
	return args
}

// deletePods deletes a pod while another is down, as a rollout or a drain of two nodes can, and
// then suspends the cluster. Only the first of these may be delayed.
func deletePods(d *drill) {
	const delaying = "delaying the shutdown"
	d.install()
	d.podsWait.Store(true)
	if d.redundant() {
		d.startClients()
		down, deleted, exited := d.Members[0], d.Members[1], make(chan error, 1)
		d.stop(down)
		delete(d.enabled, deleted)
		go func() { exited <- deleted.Stop(*patience) }()
		deleted.AwaitLog(delaying)
		d.awaitClients("while " + deleted.Name + " is terminating")
		d.start(down)
		d.finish(exited)
		d.checkStop(deleted)
		d.start(deleted)
		d.stopClients()
		d.replicas.Store(0)
	}
	for _, m := range d.Members {
		m.MarkLog()
		if d.stop(m); strings.Contains(m.Logged(), delaying) {
			d.T.Fatalf("%s has delayed its shutdown in vain", m.Name)
		}
		d.replicas.Store(0)
	}
	d.replicas.Store(int32(d.voters))
	d.start(d.Members...)
}
