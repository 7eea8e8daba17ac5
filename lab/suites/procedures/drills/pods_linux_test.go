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
	"github.com/kvorum/kvorum/lab/harness"
)

// mountServiceAccount gives all members the files of a service account, in the test's private mount
// namespace. It returns the certificate of the API server.
func mountServiceAccount(t *testing.T) certtest.Pair {
	// The mount can hide resolv.conf, so download the modules of the programs first.
	harness.Program(t, "3.7")
	harness.MountMemory(t, "/var/run", "1m")
	return addServiceAccount(t)
}

func addServiceAccount(t testing.TB) certtest.Pair {
	const dir = "/var/run/secrets/kubernetes.io/serviceaccount"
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

// deletePods deletes two pods at once, which must stop one after the other. It then suspends the
// cluster, which must not be delayed.
func deletePods(d *drill) {
	const delaying = "delaying the shutdown"
	d.install()
	d.podsWait.Store(true)
	if d.redundant() {
		d.startClients()
		exited := make(chan *harness.Member, 2)
		for _, m := range d.Members[:2] {
			delete(d.enabled, m)
			go func() {
				_ = m.Stop(*patience) // after a timeout, the clients have failed
				exited <- m
			}()
		}
		for range 2 {
			m := <-exited
			d.checkStop(m)
			d.boot(m)
		}
		d.awaitReady(d.Members...)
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
