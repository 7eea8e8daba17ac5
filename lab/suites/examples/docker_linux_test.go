package examples

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/pflag"
)

// runDocker is a fake docker compose that supports up, run and restart. Each service is a process
// with its own loopback address and its own directory for volumes.
func runDocker(args []string) error {
	file, all := "compose.yaml", pflag.NewFlagSet("docker", pflag.ContinueOnError)
	all.SetInterspersed(false)
	all.StringVarP(&file, "file", "f", file, "")
	all.Bool("build", false, "")
	all.Bool("rm", false, "")
	all.BoolP("no-TTY", "T", false, "")
	if args[0] != "compose" {
		return fmt.Errorf("fake docker does not support %q", args)
	}
	if err := all.Parse(args[1:]); err != nil {
		return err
	}
	command := all.Arg(0)
	if err := all.Parse(all.Args()[1:]); err != nil {
		return err
	}
	p, err := openProject(file)
	switch {
	case err != nil:
		return err
	case command == "up" && all.NArg() == 0:
		return p.up()
	case command == "restart" && all.NArg() == 1:
		return p.restart(all.Arg(0))
	case command == "run" && all.NArg() > 0:
		cmd, err := p.command(all.Arg(0), all.Args()[1:])
		if err != nil {
			return err
		}
		cmd.Stdin = os.Stdin
		return cmd.Run()
	}
	return fmt.Errorf("fake docker does not support %q", args)
}

// project is a compose file and the directory that holds its services' files.
type project struct {
	compose
	dir, files string
}

func openProject(file string) (*project, error) {
	c, err := readCompose(file)
	dir := filepath.Dir(file)
	return &project{c, dir, filepath.Join(os.Getenv("OUTPUT"), "containers")}, err
}

// up runs every service that has no profile. A service that exits cleanly is started again, which
// implements restart.
func (p *project) up() error {
	var running sync.WaitGroup
	failed := make(chan error, len(p.Services))
	for name, s := range p.Services {
		if len(s.Profiles) > 0 {
			continue
		}
		running.Go(func() {
			var err error
			for err == nil {
				err = p.runService(name)
			}
			failed <- fmt.Errorf("%s: %w", name, err)
		})
	}
	running.Wait()
	close(failed)
	var all []error
	for err := range failed {
		all = append(all, err)
	}
	return errors.Join(all...)
}

func (p *project) runService(name string) error {
	cmd, err := p.command(name, nil)
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	pid := strconv.Itoa(cmd.Process.Pid)
	return errors.Join(os.WriteFile(p.pidFile(name), []byte(pid), 0o644), cmd.Wait())
}

func (p *project) pidFile(service string) string {
	return filepath.Join(p.files, service+".pid")
}

// restart stops a service and waits for up to start it again.
func (p *project) restart(name string) error {
	before, err := os.ReadFile(p.pidFile(name))
	if err != nil {
		return err
	}
	pid, err := strconv.Atoi(string(before))
	if err != nil || pid <= 1 {
		return fmt.Errorf("%s has invalid pid %q: %w", name, before, err)
	}
	if err := syscall.Kill(pid, syscall.SIGTERM); err != nil {
		return err
	}
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for range tick.C {
		if now, _ := os.ReadFile(p.pidFile(name)); len(now) > 0 && string(now) != string(before) {
			break
		}
	}
	return nil
}

// command returns a service's command. Nonempty args replace its default arguments.
func (p *project) command(name string, args []string) (*exec.Cmd, error) {
	s, ok := p.Services[name]
	if !ok {
		return nil, fmt.Errorf("%s has no service %s", p.dir, name)
	}
	if len(args) == 0 {
		args = s.Command
	}
	program, err := image(s)
	if err != nil {
		return nil, err
	}
	inside, err := p.inside(name)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(program)
	for _, arg := range args {
		cmd.Args = append(cmd.Args, inside.Replace(arg))
	}
	cmd.Env = append(os.Environ(), inside.Replace("KVORUM_DATA_DIR=/data")) // set by the image
	for variable, value := range s.Environment {
		cmd.Env = append(cmd.Env, variable+"="+inside.Replace(value))
	}
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return cmd, nil
}

// inside returns a replacer that maps a container's service names, wildcard address and mount paths
// to their local equivalents.
func (p *project) inside(name string) (*strings.Replacer, error) {
	var words, mounted []string
	for other := range p.Services {
		address := p.address(other)
		if other == name {
			words = append(words, "0.0.0.0", address)
		}
		for _, before := range []string{"//", "=", `"`} {
			words = append(words, before+other+":", before+address+":")
		}
	}
	for _, v := range p.Services[name].Volumes {
		from, to, _ := strings.Cut(strings.TrimSuffix(v, ":ro"), ":")
		here := filepath.Join(p.files, name+to)
		words = append(words, to, here)
		if _, named := p.Volumes[from]; !named {
			mounted = append(mounted, filepath.Join(p.dir, from), here)
		} else if err := os.MkdirAll(here, 0o755); err != nil {
			return nil, err
		}
	}
	inside := strings.NewReplacer(words...)
	for ; len(mounted) > 0; mounted = mounted[2:] {
		text, err := os.ReadFile(mounted[0])
		if err != nil {
			return nil, err
		}
		if err := errors.Join(os.MkdirAll(filepath.Dir(mounted[1]), 0o755),
			os.WriteFile(mounted[1], []byte(inside.Replace(string(text))), 0o644)); err != nil {
			return nil, err
		}
	}
	return inside, nil
}

// address returns a service's loopback address, assigned in name order.
func (p *project) address(name string) string {
	n := 1
	for other := range p.Services {
		if other < name {
			n++
		}
	}
	return fmt.Sprintf("127.0.1.%d", n)
}

// image returns the path of the prebuilt binary that stands in for a service's image.
func image(s service) (string, error) {
	if example := s.Build.Args["EXAMPLE"]; example != "" {
		return exec.LookPath(path.Base(example))
	}
	return exec.LookPath("kvorum")
}
