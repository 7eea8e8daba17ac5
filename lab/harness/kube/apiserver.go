package main

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
)

const (
	// apiServerVariable names the environment variable with the path of kube-apiserver.
	apiServerVariable = "KUBE_APISERVER_BIN"
	// namespacePath is the prefix of the resources that the benchmark uses.
	namespacePath = "/api/v1/namespaces/default/"
	// An API server is polled every apiPollInterval, for at most apiStartTimeout.
	apiPollInterval, apiStartTimeout = 50 * time.Millisecond, 5 * time.Minute
)

// apiServer is a running Kubernetes API server with its default storage settings.
type apiServer struct {
	url, token string
	client     http.Client
	process    *os.Process
	exited     chan struct{}
	log        strings.Builder // valid once exited is closed
}

// startAPIServer starts an API server on a testbed with TLS, and waits until it is ready. The
// caller must stop it.
func (b *testbed) startAPIServer(ctx context.Context, endpoints []string) (*apiServer, error) {
	binary := os.Getenv(apiServerVariable)
	if binary == "" {
		return nil, fmt.Errorf("set %s to the path of kube-apiserver, or run "+
			"\"make suite NAME=bench-kube\"",
			apiServerVariable)
	}
	addresses, err := procs.FreePorts(1)
	if err != nil {
		return nil, err
	}
	host, port, _ := net.SplitHostPort(addresses[0])
	a := &apiServer{url: "https://" + addresses[0], token: rand.Text(), exited: make(chan struct{})}
	a.client.Transport = &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: b.certs.config.RootCAs}, ForceAttemptHTTP2: true,
	}
	tokens := filepath.Join(b.dir, "tokens-"+port)
	if err := os.WriteFile(tokens, []byte(a.token+",bench,1,system:masters\n"), 0o600); err != nil {
		return nil, err
	}
	cmd := exec.Command(binary, "--etcd-servers=https://"+strings.Join(endpoints, ",https://"),
		"--etcd-cafile="+b.certs.ca, "--etcd-certfile="+b.certs.cert, "--etcd-keyfile="+b.certs.key,
		"--tls-cert-file="+b.certs.cert, "--tls-private-key-file="+b.certs.key,
		"--bind-address="+host, "--secure-port="+port, "--advertise-address=192.0.2.1",
		"--service-account-key-file="+b.certs.cert, "--service-account-issuer=https://bench.test",
		"--service-account-signing-key-file="+b.certs.key, "--token-auth-file="+tokens,
		"--service-cluster-ip-range=10.0.0.0/16", "--authorization-mode=RBAC",
		"--disable-admission-plugins=ServiceAccount")
	cmd.Stderr, cmd.SysProcAttr = &a.log, dieWithParent()
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	a.process = cmd.Process
	go func() {
		defer close(a.exited)
		_ = cmd.Wait() // its log has the reason
	}()
	if err = a.await(ctx, "/readyz", "ok"); err == nil {
		err = a.await(ctx, namespacePath, "Active")
	}
	if err != nil {
		a.stop()
		log := a.log.String()
		return nil, fmt.Errorf("%w; its log ends with:\n%s", err, log[max(0, len(log)-1000):])
	}
	return a, nil
}

func (a *apiServer) stop() {
	_ = a.process.Kill() // fails if it has exited
	<-a.exited
	a.client.CloseIdleConnections()
}

// await polls a path until its response contains a text.
func (a *apiServer) await(ctx context.Context, path, want string) error {
	ctx, cancel := context.WithTimeout(ctx, apiStartTimeout)
	defer cancel()
	for {
		err := a.expect(ctx, path, want)
		if err == nil || ctx.Err() != nil {
			return err
		}
		select {
		case <-a.exited:
			return errors.New("the API server exited")
		case <-time.After(apiPollInterval):
		}
	}
}

// errMissing is returned for a successful response that lacks the expected text.
var errMissing = errors.New("the response lacks an object")

// expect gets a path, and checks that the response contains a text.
func (a *apiServer) expect(ctx context.Context, path, want string) error {
	text, err := readAll(a.send(ctx, http.MethodGet, path, ""))
	if err == nil && !strings.Contains(text, want) {
		return fmt.Errorf("%s: %w: %s", path, errMissing, want)
	}
	return err
}

// create creates an object. fields is empty, or a comma and further members of its JSON object.
func (a *apiServer) create(ctx context.Context, resource, name, fields string) error {
	_, err := readAll(a.send(ctx, http.MethodPost, namespacePath+resource,
		fmt.Sprintf(`{"metadata":{"name":%q}%s}`, name, fields)))
	return err
}

// The media types of requests.
const (
	jsonType       = "application/json"
	mergePatchType = "application/merge-patch+json"
	applyPatchType = "application/apply-patch+yaml"
)

// send returns the body of a successful response to a request in JSON.
func (a *apiServer) send(ctx context.Context, method, path, body string) (io.ReadCloser, error) {
	return a.sendAs(ctx, method, path, jsonType, body)
}

func (a *apiServer) sendAs(
	ctx context.Context, method, path, mediaType, body string,
) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, method, a.url+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+a.token)
	req.Header.Set("Content-Type", mediaType)
	resp, err := a.client.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= http.StatusMultipleChoices {
		text, _ := readAll(resp.Body, nil)
		return nil, fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, text)
	}
	return resp.Body, nil
}

func readAll(body io.ReadCloser, err error) (string, error) {
	if err != nil {
		return "", err
	}
	defer body.Close()
	text, err := io.ReadAll(body)
	return string(text), err
}
