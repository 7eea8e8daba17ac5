package installers

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/harness/fakekubelet"
)

var poll = harness.Poll{
	Timeout: 90 * time.Second, Attempt: 5 * time.Second, Interval: 100 * time.Millisecond,
}

const (
	namespace = "default"
	// backupDir is a directory that all machines share.
	backupDir = "/backup"
)

// container describes a process in an image.
type container struct {
	image string
	// command defaults to the image's.
	command, env []string
	// user defaults to the image's.
	user int
	// mounts lists directories that have the same path on the machine and in the container.
	mounts []string
	// probes lists URLs that must respond with 200 once the member is ready.
	probes []string
}

// machine is a host, or a pod of a StatefulSet, that runs one member.
type machine struct {
	t        *testing.T
	site     *site
	name, ip string
	// root is the directory that holds the machine's files.
	root string
	host *fakekubelet.Host
	// api reaches the member over the machine's loopback interface, and has its log.
	api *harness.Member
	// member is the container that was started last. pod is nil while it is stopped.
	member container
	pod    *fakekubelet.Pod
}

// path translates a path on the machine.
func (m *machine) path(path string) string {
	if strings.HasPrefix(path, backupDir) {
		return filepath.Join(m.site.Dir, path)
	}
	return filepath.Join(m.root, path)
}

func (m *machine) exists(path string) bool {
	_, err := os.Stat(m.path(path))
	return err == nil
}

// makeDir creates a private directory, and gives it and its contents to a user.
func (m *machine) makeDir(path string, user int) {
	must(m.t, os.MkdirAll(m.path(path), 0o700))
	must(m.t, filepath.WalkDir(m.path(path), func(p string, _ fs.DirEntry, err error) error {
		return errors.Join(err, chown(p, user))
	}))
}

func (m *machine) remove(path string) { must(m.t, os.RemoveAll(m.path(path))) }

func (m *machine) startPod(name string, c container) (*fakekubelet.Pod, error) {
	spec := fakekubelet.Container{Name: "etcd", Image: c.image, Command: c.command}
	if c.command == nil {
		config := m.site.configs[c.image]
		spec.Command = slices.Concat(config.Entrypoint, config.Cmd)
	}
	spec.Security.ReadOnlyRoot = true
	config := fakekubelet.Config{
		Name: name, Namespace: namespace, Host: m.host, Env: c.env, Volumes: map[string]string{},
	}
	for _, path := range c.mounts {
		spec.Mounts = append(spec.Mounts, fakekubelet.Mount{Name: path, Path: path})
		config.Volumes[path] = m.path(path)
		if err := os.MkdirAll(m.path(path), 0o755); err != nil {
			return nil, err
		}
	}
	config.Spec = fakekubelet.Spec{
		GraceSeconds: 30, Restart: "Never", Containers: []fakekubelet.Container{spec},
	}
	config.Spec.Security.User, config.Spec.Security.Group = c.user, c.user
	return m.site.node.Start(config)
}

// start replaces the member's container. The container is not restarted if it exits.
func (m *machine) start(c container) {
	m.t.Helper()
	m.stop()
	pod, err := m.startPod(m.name, c)
	must(m.t, err)
	m.member, m.pod = c, pod
}

// stop sends SIGTERM to the member and waits for it to exit.
func (m *machine) stop() {
	m.t.Helper()
	if pod := m.pod; pod != nil {
		m.pod = nil
		must(m.t, pod.Stop())
	}
}

// awaitExit waits for the member to exit without a signal, and returns its exit status.
func (m *machine) awaitExit() int {
	m.t.Helper()
	return m.site.awaitExit(m.pod)
}

func (c *site) awaitExit(pod *fakekubelet.Pod) int {
	c.T.Helper()
	c.UntilTrue("the exit of "+pod.Name, func() bool { return pod.States()[0].Done })
	return pod.States()[0].Status
}

// tryRun runs a container to completion and returns its output.
func (m *machine) tryRun(c container) (string, error) {
	name := m.name + "-job"
	pod, err := m.startPod(name, c)
	must(m.t, err)
	status := m.site.awaitExit(pod)
	log := m.site.node.Log(namespace, name)
	out, err := os.ReadFile(log)
	must(m.t, errors.Join(err, pod.Stop(), os.Remove(log)))
	if status != 0 {
		err = fmt.Errorf("%q: exit status %d: %s", c.command, status, out)
	}
	return string(out), err
}

func (m *machine) run(c container) string {
	m.t.Helper()
	out, err := m.tryRun(c)
	must(m.t, err)
	return out
}

// request sends an HTTP request from the machine: a POST if there is a body, and otherwise a GET.
func (m *machine) request(ctx context.Context, url, body string) (string, error) {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	must(m.t, err)
	return m.api.Do(req)
}

// awaitReady waits until the member passes its probes and serves a linearizable read, which is the
// health check of the installers that have no probes.
func (m *machine) awaitReady() {
	m.t.Helper()
	m.site.Until("the readiness of "+m.name, func(ctx context.Context) error {
		if state := m.pod.States()[0]; state.Done {
			m.t.Fatalf("%s exited: %s", m.name, state.Last)
		}
		for _, url := range m.member.probes {
			if _, err := m.request(ctx, url, ""); err != nil {
				return err
			}
		}
		return m.tryCall(ctx, func(ctx context.Context, c *client) error {
			_, err := c.Get(ctx, "health")
			return err
		})
	})
}
