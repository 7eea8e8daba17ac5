package stacks

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/kvorum/kvorum/lab/harness"
)

// stack is a client program and its route to the cluster.
type stack struct {
	name    string
	command []string
	proxy   *proxy // nil for direct connections
	// single restricts the client to the first member.
	single bool
}

func selectedStacks() (selected []stack) {
	self := []string{os.Args[0], goClientArg}
	python := []string{*pythonProgram, "testdata/client.py"}
	for _, s := range []stack{
		{name: "go", command: self},
		{name: "python", command: python},
		{name: "node", command: []string{"node", "testdata/client.js"}},
		{name: "go-single", command: self, single: true},
		{name: "nginx", command: python, proxy: &nginx},
		{name: "haproxy", command: python, proxy: &haproxy},
		{name: "traefik", command: python, proxy: &traefik},
	} {
		if regexp.MustCompile(*stacksPattern).MatchString(s.name) {
			selected = append(selected, s)
		}
	}
	return selected
}

// client is the running client of a stack. It is not safe for concurrent use.
type client struct {
	stack
	*process
}

// startClients starts the proxies and the clients.
func startClients(c *harness.Cluster) (clients []client) {
	for _, s := range selectedStacks() {
		endpoints := c.Addresses()
		switch {
		case s.proxy != nil:
			endpoints = []string{s.proxy.start(c)}
		case s.single:
			endpoints = endpoints[:1]
		}
		command := append(s.command, strings.Join(endpoints, ","), c.Password)
		clients = append(clients, client{s, startProcess(c, s.name+"-client", command)})
	}
	return clients
}

// execute sends a command and returns its result.
func (c client) execute(command string) string {
	if _, err := fmt.Fprintln(c.input, command); err != nil {
		c.t.Errorf("the client of %s has exited: %v", c.name, err)
	}
	return c.result()
}

func (c client) result() string {
	if !c.output.Scan() {
		return "the client has exited"
	}
	return c.output.Text()
}

// process is a program that runs until the test ends. Its error output is in the cluster's Dir.
type process struct {
	t      testing.TB
	cmd    *exec.Cmd
	input  io.Writer
	output *bufio.Scanner
}

func startProcess(c *harness.Cluster, name string, command []string) *process {
	log, err := os.Create(filepath.Join(c.Dir, name+".log"))
	harness.Must(c.T, err)
	defer log.Close()
	cmd := exec.CommandContext(c.Ctx, command[0], command[1:]...)
	cmd.Stderr = log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	input, err := cmd.StdinPipe()
	harness.Must(c.T, err)
	output, err := cmd.StdoutPipe()
	harness.Must(c.T, err)
	harness.Must(c.T, cmd.Start())
	c.T.Cleanup(func() { _ = cmd.Wait() }) // the end of c.Ctx has killed the process
	return &process{t: c.T, cmd: cmd, input: input, output: bufio.NewScanner(output)}
}
