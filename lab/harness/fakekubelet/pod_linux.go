package fakekubelet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// A container restarts immediately after its first exit. After the second, it waits
	// restartAfter, which then doubles up to restartMax.
	restartAfter = 10 * time.Second
	restartMax   = 5 * time.Minute
)

// Config describes a pod to run.
type Config struct {
	Name, Namespace string
	Spec            Spec
	// Env is added to every container, before the container's own variables.
	Env []string
	// Volumes maps volume names to directories.
	Volumes map[string]string
	// Host, if set, provides the pod's network and address, as with hostNetwork.
	Host *Host
	// Changed, if set, is called after a container's state changes.
	Changed func()
}

// Pod is a pod that runs until Stop is called. Its methods are safe for concurrent use.
type Pod struct {
	Config
	// Address is the pod's IP address.
	Address netip.Addr

	node    *Node
	network *os.File
	link    string // node end of the veth pair
	log     *os.File
	ended   chan struct{} // closed by Stop
	once    sync.Once
	running sync.WaitGroup

	mu        sync.Mutex
	states    []State // one per container; guarded by mu, as is the field below
	processes []*os.Process
}

// State is the status of a container.
type State struct {
	Name           string
	Started        time.Time // time of the latest start; zero if not running
	Running, Ready bool
	// Done reports that the container has exited and will not restart. Status is its exit status.
	Done     bool
	Status   int
	Restarts int
	Last     string // description of the latest exit
}

// Start starts a pod.
func (n *Node) Start(cfg Config) (*Pod, error) {
	number, address, err := n.allocate()
	if err != nil {
		return nil, err
	}
	p := &Pod{
		Config: cfg, Address: address, node: n, link: fmt.Sprintf("pod%d", number),
		ended: make(chan struct{}), states: make([]State, len(cfg.Spec.Containers)),
		processes: make([]*os.Process, len(cfg.Spec.Containers)),
	}
	for _, dir := range cfg.Volumes {
		err = errors.Join(err, applyFSGroup(cfg.Spec.Security.FSGroup, dir))
	}
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", cfg.Name, err)
	}
	if p.log, err = os.OpenFile(n.Log(cfg.Namespace, cfg.Name),
		os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644); err != nil {
		return nil, err
	}
	if cfg.Host != nil {
		p.Address = cfg.Host.Address
		p.network, err = os.Open(fmt.Sprintf("/proc/self/fd/%d", cfg.Host.network.Fd()))
	} else {
		p.network, err = connect(p.link, address.String())
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start %s: %w", cfg.Name, err), p.log.Close())
	}
	for i, c := range cfg.Spec.Containers {
		p.states[i].Name = c.Name
		p.running.Go(func() { p.runContainer(i, c) })
	}
	return p, nil
}

// sandbox builds a container's sandbox.
func (p *Pod) sandbox(c Container) (sandbox, error) {
	image, found := p.node.images[c.Image]
	if !found {
		return sandbox{}, fmt.Errorf("unknown image %q", c.Image)
	}
	names, err := p.file("resolv.conf", resolver(p.Namespace))
	if err != nil {
		return sandbox{}, err
	}
	hosts, err := p.file("hosts", fmt.Sprintf("127.0.0.1 localhost\n%s %s\n", p.Address, p.Name))
	if err != nil {
		return sandbox{}, err
	}
	security, entry := p.Spec.Security, "/"+filepath.Base(image.Program)
	e := sandbox{
		Host: p.Name, Root: filepath.Join(p.node.dir, "root"),
		ReadOnlyRoot: c.Security.ReadOnlyRoot, FSGroup: security.FSGroup,
		User: cmp.Or(security.User, image.User), Group: cmp.Or(security.Group, image.User),
		Mounts: []bind{
			{From: "/proc", To: "/proc"}, {From: "/dev", To: "/dev"},
			{From: names, To: "/etc/resolv.conf"}, {From: hosts, To: "/etc/hosts"},
		},
		Image: image.Root,
	}
	e.Env = slices.Concat([]string{"HOSTNAME=" + p.Name}, image.Env, p.Env)
	if image.Root == "" {
		e.Mounts = append(e.Mounts, bind{From: image.Program, To: entry, ReadOnly: true})
		e.Env = append(e.Env, "PATH=/")
	}
	for _, m := range c.Mounts {
		dir, found := p.Volumes[m.Name]
		if !found {
			return sandbox{}, fmt.Errorf("container %s: unknown volume %q", c.Name, m.Name)
		}
		e.Mounts = append(e.Mounts, bind{From: dir, To: m.Path, ReadOnly: m.ReadOnly})
	}
	environ := map[string]string{}
	for _, v := range c.Env {
		value := expand(v.Value, environ) + p.field(v.From.Field.Path)
		environ[v.Name] = value
		e.Env = append(e.Env, v.Name+"="+value)
	}
	e.Line = c.commandLine(entry, environ)
	return e, nil
}

// field resolves a fieldRef.
func (p *Pod) field(path string) string {
	return map[string]string{
		"metadata.name": p.Name, "metadata.namespace": p.Namespace,
		"status.podIP": p.Address.String(),
	}[path]
}

// file writes a small per-pod file and returns its path.
func (p *Pod) file(name, text string) (string, error) {
	path := filepath.Join(p.node.dir, p.link+"."+name)
	return path, os.WriteFile(path, []byte(text), 0o644)
}

// runContainer runs a container and restarts it according to the restart policy until the pod
// stops.
func (p *Pod) runContainer(i int, c Container) {
	var pause, next time.Duration
	for {
		select {
		case <-time.After(pause):
		case <-p.ended:
			return
		}
		err := p.runOnce(i, c)
		pause, next = next, min(max(restartAfter, 2*next), restartMax)
		once := p.Spec.Restart == never
		p.change(i, func(s *State) {
			s.Running, s.Ready, s.Started, s.Last = false, false, time.Time{}, fmt.Sprint(err)
			s.Done, s.Status = once, exitStatus(err)
			if !once {
				s.Restarts++
			}
		})
		fmt.Fprintf(p.log, "kubelet: container %s of %s at %s exited: %v\n", c.Name, p.Name,
			p.Address, err)
		if once {
			return
		}
	}
}

// exitStatus returns a container's exit status, or 128 if it was killed by a signal or never
// started.
func exitStatus(err error) int {
	var exited *exec.ExitError
	switch {
	case err == nil:
		return 0
	case errors.As(err, &exited) && exited.Exited():
		return exited.ExitCode()
	}
	return 128
}

// runOnce starts a container and waits for it to exit.
func (p *Pod) runOnce(i int, c Container) error {
	cmd, err := p.start(i, c)
	if err != nil {
		return err
	}
	p.change(i, func(s *State) { s.Running, s.Started = true, time.Now() })
	ctx, cancel := context.WithCancel(context.Background())
	var probes sync.WaitGroup
	probes.Go(func() { p.runProbes(ctx, i, c) })
	err = cmd.Wait()
	cancel()
	probes.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.processes[i] = nil
	return err
}

var errEnded = errors.New("the pod is terminating")

func (p *Pod) start(i int, c Container) (*exec.Cmd, error) {
	e, err := p.sandbox(c)
	if err != nil {
		return nil, err
	}
	cmd, err := e.command(p.network)
	if err != nil {
		return nil, err
	}
	cmd.Stdout, cmd.Stderr = p.log, p.log
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.Terminating() { // Stop has already signaled the containers
		return nil, errEnded
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p.processes[i] = cmd.Process
	return cmd, nil
}

// change updates a container's state and calls Changed.
func (p *Pod) change(i int, how func(*State)) {
	p.mu.Lock()
	before := p.states[i]
	how(&p.states[i])
	changed := before != p.states[i]
	p.mu.Unlock()
	if changed && p.Changed != nil {
		p.Changed()
	}
}

// States returns the status of each container.
func (p *Pod) States() []State {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]State{}, p.states...)
}

// Terminating reports whether Stop has been called.
func (p *Pod) Terminating() bool { return wait.IsClosed(p.ended) }

// Ready reports whether all containers are ready and the pod is not terminating.
func (p *Pod) Ready() bool {
	return !p.Terminating() &&
		!slices.ContainsFunc(p.States(), func(s State) bool { return !s.Ready })
}

// Signal sends a signal to all containers.
func (p *Pod) Signal(s os.Signal) {
	for i := range p.Spec.Containers {
		p.signal(i, s)
	}
}

func (p *Pod) signal(i int, s os.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.processes[i] != nil {
		_ = p.processes[i].Signal(s) // The process may have just exited.
	}
}

// Cut disconnects or reconnects the pod's network.
func (p *Pod) Cut(is bool) error {
	state := " up"
	if is {
		state = " down"
	}
	return ip(nil, "link set "+p.link+state)
}

// Stop terminates the pod gracefully, as Kubernetes does, and waits for it to exit. It returns an
// error if the containers had to be killed.
func (p *Pod) Stop() (err error) {
	p.once.Do(func() {
		close(p.ended)
		p.Signal(syscall.SIGTERM)
		gone := make(chan struct{})
		go func() { p.running.Wait(); close(gone) }()
		grace := time.Duration(p.Spec.GraceSeconds) * time.Second
		select {
		case <-gone:
		case <-time.After(grace):
			err = fmt.Errorf("%s did not exit within %v", p.Name, grace)
			p.Signal(syscall.SIGKILL)
			<-gone
		}
		err = errors.Join(err, p.network.Close(), p.log.Close())
	})
	return err
}
