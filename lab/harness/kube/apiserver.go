package kube

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// DefaultNamespace is the path prefix of the core resources in that namespace.
	DefaultNamespace = "/api/v1/namespaces/default/"
	// Await polls every PollInterval, for at most awaitTimeout.
	PollInterval, awaitTimeout = 50 * time.Millisecond, 5 * time.Minute
)

// Config describes an API server.
type Config struct {
	// Program is the executable of kube-apiserver. Those of the other components are beside it.
	Program string
	// Dir receives the logs, the file kubeconfig and the certificates. Each API server needs its
	// own.
	Dir string
	// Port is the port on 127.0.0.1, and Storage has the URLs of the store.
	Port    string
	Storage []string
	// Advertise is the address by which pods reach the API server.
	Advertise string
	// Flags are added to the default flags, and replace those with the same name.
	Flags []string
}

// APIServer is a running API server with its default storage settings and RBAC. Its requests are
// sent as an administrator.
type APIServer struct {
	*procs.Member
	config     Config
	token      string
	client     http.Client
	components []*procs.Member
}

// Start starts an API server, and waits until it is ready and has its default namespace. The caller
// must call Close unless Start fails.
func Start(ctx context.Context, t certtest.T, cfg Config) (*APIServer, error) {
	a := &APIServer{config: cfg, token: rand.Text()}
	ca := certtest.NewAuthority(t, cfg.Dir, "ca")
	own := ca.Issue("api", "kube-apiserver", "127.0.0.1", "10.0.0.1", cfg.Advertise)
	accounts := ca.Issue("sa", "accounts")
	kubeconfig := fmt.Appendf(nil, `apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: %q, certificate-authority: %q}}]
users: [{name: admin, user: {token: %q}}]
contexts: [{name: test, context: {cluster: test, user: admin}}]
current-context: test
`, a.url(), ca.File, a.token)
	trust, err := tlsconfig.Options{TrustedCAFile: ca.File}.Client()
	err = errors.Join(err, os.WriteFile(a.file("kubeconfig"), kubeconfig, 0o600),
		os.WriteFile(a.file("tokens"), []byte(a.token+",admin,admin,system:masters\n"), 0o600))
	if err != nil {
		return nil, err
	}
	a.client.Transport = &http.Transport{TLSClientConfig: trust(), ForceAttemptHTTP2: true}
	a.Member = &procs.Member{Name: "kube-apiserver", Log: a.file("kube-apiserver.log")}
	a.Command = []string{
		cfg.Program, "--etcd-servers=" + strings.Join(cfg.Storage, ","),
		"--secure-port=" + cfg.Port, "--advertise-address=" + cfg.Advertise,
		"--service-cluster-ip-range=10.0.0.0/16", "--authorization-mode=RBAC",
		"--token-auth-file=" + a.file("tokens"),
		"--tls-cert-file=" + own.Cert, "--tls-private-key-file=" + own.Key,
		"--service-account-issuer=https://kubernetes.default.svc",
		"--service-account-key-file=" + accounts.Key,
		"--service-account-signing-key-file=" + accounts.Key,
	}
	if err := a.Start(cfg.Flags...); err != nil {
		return nil, err
	}
	if err = a.Await(ctx, "/readyz", "ok"); err == nil {
		err = a.Await(ctx, DefaultNamespace, "Active")
	}
	if err != nil {
		a.Close()
		return nil, fmt.Errorf("%w; the log ends with:\n%s", err, a.LogTail())
	}
	return a, nil
}

func (a *APIServer) url() string { return "https://127.0.0.1:" + a.config.Port }

func (a *APIServer) file(name string) string { return filepath.Join(a.config.Dir, name) }

// StartComponent starts kube-controller-manager or kube-scheduler, without waiting for it.
func (a *APIServer) StartComponent(name string, flags ...string) error {
	m := &procs.Member{Name: name, Log: a.file(name + ".log"), Command: []string{
		filepath.Join(filepath.Dir(a.config.Program), name), "--kubeconfig=" + a.file("kubeconfig"),
		"--leader-elect=false", "--secure-port=0",
	}}
	if name == "kube-controller-manager" {
		m.Command = append(m.Command, "--root-ca-file="+a.file("ca.crt"),
			"--service-account-private-key-file="+a.file("sa.key"))
	}
	a.components = append(a.components, m)
	return m.Start(flags...)
}

// Processes returns the components and the API server.
func (a *APIServer) Processes() []*procs.Member {
	return append(slices.Clip(a.components), a.Member)
}

// Close kills all processes.
func (a *APIServer) Close() {
	for _, m := range a.Processes() {
		_ = m.Kill() // the process may already have exited
	}
	a.client.CloseIdleConnections()
}

// Await polls a path until its response contains a text.
func (a *APIServer) Await(ctx context.Context, path, want string) error {
	ctx, cancel := context.WithTimeout(ctx, awaitTimeout)
	defer cancel()
	for {
		err := a.Expect(ctx, path, want)
		if err == nil || !wait.For(ctx, PollInterval) {
			return err
		}
		if !a.Running() {
			return errors.New("the API server exited")
		}
	}
}

// ErrMissing is returned for a successful response that lacks the expected text.
var ErrMissing = errors.New("the response lacks an object")

// Expect gets a path, and checks that the response contains a text.
func (a *APIServer) Expect(ctx context.Context, path, want string) error {
	text, err := ReadAll(a.Send(ctx, http.MethodGet, path, ""))
	if err == nil && !strings.Contains(text, want) {
		return fmt.Errorf("%s: %w: %s", path, ErrMissing, want)
	}
	return err
}

// Create creates an object. fields is empty, or a comma and further members of its JSON object.
func (a *APIServer) Create(ctx context.Context, resource, name, fields string) error {
	_, err := ReadAll(a.Send(ctx, http.MethodPost, DefaultNamespace+resource,
		fmt.Sprintf(`{"metadata":{"name":%q}%s}`, name, fields)))
	return err
}

// The media types of requests.
const (
	JSONType       = "application/json"
	MergePatchType = "application/merge-patch+json"
	ApplyPatchType = "application/apply-patch+yaml"
)

// Send returns the body of a successful response to a request in JSON.
func (a *APIServer) Send(ctx context.Context, method, path, body string) (io.ReadCloser, error) {
	return a.SendAs(ctx, method, path, JSONType, body)
}

// SendAs is like Send, for a body of any media type.
func (a *APIServer) SendAs(
	ctx context.Context, method, path, mediaType, body string,
) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, method, a.url()+path, strings.NewReader(body))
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
		text, _ := ReadAll(resp.Body, nil)
		return nil, fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, text)
	}
	return resp.Body, nil
}

// ReadAll returns the text of the result of Send.
func ReadAll(body io.ReadCloser, err error) (string, error) {
	if err != nil {
		return "", err
	}
	defer body.Close()
	text, err := io.ReadAll(body)
	return string(text), err
}
