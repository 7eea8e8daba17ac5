package applications

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/kvorum/kvorum/lab/harness"
)

var (
	tooz       = program{"tooz", "9.2.0"}
	aetcd      = program{"aetcd", "1.0.0"}
	nodeEtcd3  = program{"etcd3", "1.1.2"}
	jetcd      = program{"jetcd", "0.8.6"}
	etcdClient = program{"etcd-client", "0.21.1"}
)

// clients are the libraries that a program in testdata uses; see doc.go.
var clients = []application{
	{
		name: "tooz", programs: []program{tooz},
		cannot: func(s setup) bool { return s.auth }, // it takes no password
		start: func(h *host) instance {
			return h.startClient(tooz.path(h.lab.T, "bin/python"), h.source("tooz_client.py"),
				h.startGateway(23790))
		},
	},
	{
		name: "aetcd (Python)", programs: []program{aetcd},
		cannot: func(s setup) bool { return s.fromInit }, // it has no TLS
		start: func(h *host) instance {
			return h.startClient(aetcd.path(h.lab.T, "bin/python"), h.source("aetcd_client.py"),
				h.startGateway(23791))
		},
	},
	{
		name: "etcd3 (Node.js)", programs: []program{nodeEtcd3},
		start: func(h *host) instance {
			return h.startClient("env", "NODE_PATH="+nodeEtcd3.path(h.lab.T, "node_modules"),
				"node", h.source("client.js"))
		},
	},
	{
		name: "jetcd (Java)", programs: []program{jetcd},
		start: func(h *host) instance {
			return h.startClient("java", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-Xmx128m",
				"-cp", jetcd.path(h.lab.T, "lib/*"), h.source("java/Main.java"), sharedName)
		},
	},
	{
		name: "etcd-client (Rust)", programs: []program{etcdClient},
		start: func(h *host) instance {
			return h.startClient(etcdClient.path(h.lab.T, "target/debug/client"))
		},
	},
}

// source returns the path of a file in testdata.
func (h *host) source(name string) string {
	path, err := filepath.Abs(filepath.Join("testdata", name))
	harness.Must(h.lab.T, err)
	return path
}

// startGateway starts etcd's TCP proxy for a client that takes only one endpoint, and returns the
// port as text.
func (h *host) startGateway(port int) string {
	h.start("gateway", harness.Program(h.lab.T, "3.7"), "gateway", "start", "--retry-delay=2s",
		"--endpoints="+h.Addresses, fmt.Sprint("--listen-addr=127.0.0.1:", port))
	return fmt.Sprint(port)
}

func (h *host) startClient(line ...string) instance {
	t, cmd := h.lab.T, h.daemon("client", line...)
	cmd.Stdout = nil
	in, err1 := cmd.StdinPipe()
	out, err2 := cmd.StdoutPipe()
	harness.Must(t, errors.Join(err1, err2, cmd.Start()))
	lines := make(chan string)
	go func() {
		defer close(lines)
		for scanner := bufio.NewScanner(out); scanner.Scan(); {
			select {
			case lines <- scanner.Text():
			case <-h.lab.Ctx.Done():
				return
			}
		}
	}()
	job := func(ctx context.Context, n int) error {
		if _, err := fmt.Fprintln(in, n); err != nil {
			return err
		}
		for {
			select {
			case line, open := <-lines:
				result, current := strings.CutPrefix(line, fmt.Sprint(n, " "))
				switch {
				case !open:
					return errors.New("the client has exited")
				case !current: // the result of a job that has timed out
				case result == "ok":
					return nil
				default:
					return errors.New(result)
				}
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	return instance{job: job, incidents: h.countLogged(`INCIDENT`)}
}
