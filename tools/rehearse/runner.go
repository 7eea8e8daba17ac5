//go:build unix

package main

import (
	"cmp"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"go.yaml.in/yaml/v3"
)

const (
	runnerID = 1001
	// onlyOnGitHub is the condition of a step that changes the machine or creates the release.
	onlyOnGitHub = "env.REHEARSAL == ''"
	// checkout keeps the build caches in the home directory, but not the login of an earlier job.
	checkout = `rm -rf home/work home/.docker; [ "$DEPTH" = 0 ] || depth=--depth=${DEPTH:-1}
git clone --quiet --no-local $depth origin home/work
chown -R 1001:1001 home; chmod 750 home; chmod 755 .`
)

// document is the supported part of a workflow or a composite action.
type document struct {
	Env  map[string]string
	Jobs yaml.Node // keeps the order
	Runs job
}

type job struct {
	Strategy struct{ Matrix struct{ Target []string } }
	Steps    []step
}

type step struct {
	Name, If, Uses, Run string
	Env, With           map[string]string
}

type runner struct {
	dir    string
	env    []string
	values map[string]string // of the expressions in ${{ }}
}

// runWorkflow runs the jobs in the order of the file. tests, if any, replace each matrix.
func (r *runner) runWorkflow(path string, tests []string) error {
	workflow, err := r.read(path)
	if err != nil {
		return err
	}
	r.env = r.environment(workflow.Env)
	for entry := range slices.Chunk(workflow.Jobs.Content, 2) {
		var j job
		if err := entry[1].Decode(&j); err != nil {
			return err
		}
		targets := j.Strategy.Matrix.Target
		if len(targets) == 0 {
			targets = []string{""}
		} else if len(tests) > 0 {
			log.Printf("SKIPPED: make %s", strings.Join(targets, " "))
			targets = tests
		}
		for _, target := range targets {
			r.values["matrix.target"] = target
			if err := r.runJob(j); err != nil {
				return fmt.Errorf("job %s: %w", entry[0].Value, err)
			}
		}
	}
	return nil
}

func (r *runner) runJob(j job) error {
	for _, s := range j.Steps {
		name := cmp.Or(s.Name, s.Uses, s.Run)
		if s.If == onlyOnGitHub {
			log.Print("SKIPPED: ", name)
			continue
		}
		log.Print("step: ", name)
		if err := r.runStep(s); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func (r *runner) runStep(s step) error {
	switch action, _, _ := strings.Cut(s.Uses, "@"); {
	case s.If != "":
		return fmt.Errorf("unsupported condition %q", s.If)
	case action == "actions/checkout":
		return shell(r.dir, checkout, "DEPTH="+s.With["fetch-depth"]).Run()
	case action == "actions/setup-go":
		return r.requireVersion("go env GOVERSION",
			"go"+strings.TrimSuffix(s.With["go-version"], "x"))
	case action == "actions/setup-node":
		return r.requireVersion("node --version", "v"+s.With["node-version"]+".")
	case strings.HasPrefix(action, "./"):
		composite, err := r.read(action + "/action.yml")
		if err != nil {
			return err
		}
		for name, value := range s.With {
			r.values["inputs."+name] = r.expand(value)
		}
		return r.runJob(composite.Runs)
	case action != "":
		return fmt.Errorf("unsupported action %s", action)
	}
	// A step with sudo runs as root entirely, so that no user needs a rule in sudoers.
	home := filepath.Join(r.dir, "home")
	cmd := shell(home+"/work", `sudo() { "$@"; }; `+r.expand(s.Run), r.environment(s.Env)...)
	if !strings.Contains(s.Run, "sudo ") {
		cmd.Env = append(cmd.Env, "HOME="+home, "USER=runner")
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Credential: &syscall.Credential{Uid: runnerID, Gid: runnerID},
		}
	}
	return cmd.Run()
}

func (r *runner) requireVersion(command, prefix string) error {
	if r.runStep(step{Run: fmt.Sprintf("[[ $(%s) == %s* ]]", command, prefix)}) != nil {
		return fmt.Errorf("%q must print %sx: add that version to the PATH", command, prefix)
	}
	return nil
}

func (r *runner) read(path string) (d document, err error) {
	text, err := os.ReadFile(filepath.Join(r.dir, "origin", path))
	if err == nil {
		err = yaml.Unmarshal(text, &d)
	}
	return d, err
}

func (r *runner) environment(more map[string]string) []string {
	env := slices.Clone(r.env)
	for name, value := range more {
		env = append(env, name+"="+r.expand(value))
	}
	return env
}

func (r *runner) expand(text string) string {
	for name, value := range r.values {
		text = strings.ReplaceAll(text, "${{ "+name+" }}", value)
	}
	return text
}

func shell(dir, script string, env ...string) *exec.Cmd {
	cmd := exec.Command("bash", "-ec", script)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, os.Stdout, os.Stderr
	cmd.Env = append(cmd.Environ(), env...)
	return cmd
}
