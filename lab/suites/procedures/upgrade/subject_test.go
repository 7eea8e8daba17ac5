package upgrade

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/lab/harness"
)

// subject is a cluster with the logical cluster "a". Its servers and commands use one binary.
type subject struct {
	*harness.Cluster
	tenantPort string
}

func startSubject(t *testing.T, program string, flags ...string) *subject {
	s := &subject{harness.StartCluster(t, harness.Config{
		Size: 3, SeparateHosts: true, Program: []string{program, "serve"}, Flags: flags,
	}), harness.Port(t)}
	s.UntilTrue("the logical cluster exists", func() bool {
		return s.observe("cluster create a --timeout=1m --port " + s.tenantPort)["exit 0"] ||
			s.observe("cluster status a")["exit 0"]
	})
	for _, probe := range []string{
		"move-leader m1", "tenant move-leader m1", "put k v", "lease grant 600", "status",
	} {
		s.await(probe, "exit 0")
	}
	// A new cluster may set its version seconds later, and cannot once it has lost its quorum.
	s.await("tenant /metrics", "etcd_cluster_version")
	return s
}

// recoverRoot makes the first member a cluster of its own. The tenant remains without a quorum.
func (s *subject) recoverRoot() {
	m := s.Members[0]
	// After a kill, the tenant's state would depend on when its database was last flushed.
	s.Stop(m)
	_, err := s.Run(s.Program[0], "recover", "--yes", "--data-dir", m.Dir)
	must(s.T, err)
	s.Start(m)
}

func (s *subject) await(probe, fact string) {
	s.T.Helper()
	s.UntilTrue(probe+" has "+fact, func() bool { return s.observe(probe)[fact] })
}

// facts is the set of results that a script can rely on: the exit or HTTP status, the path and type
// of each JSON value, and the names of metrics and their labels.
type facts map[string]bool

// unsupported is the only fact of a command whose flag a binary does not have yet.
const unsupported = "unknown flag"

// observe runs a probe: a command, or an HTTP path that is requested from every running member.
// The prefix "tenant" selects the logical cluster.
func (s *subject) observe(probe string) facts {
	probe, tenant := strings.CutPrefix(probe, "tenant ")
	var endpoints []string
	for _, m := range s.Members {
		host, port, _ := net.SplitHostPort(m.Client)
		if tenant {
			port = s.tenantPort
		}
		if m.Running() {
			endpoints = append(endpoints, s.URL(host+":"+port))
		}
	}
	f := facts{}
	if strings.HasPrefix(probe, "/") {
		for _, endpoint := range endpoints {
			f.addResponse(endpoint + probe)
		}
		return f
	}
	ctx, cancel := context.WithTimeout(s.Ctx, s.Poll.Timeout)
	defer cancel()
	cmd := s.Command(ctx, slices.Concat(s.Program[:1], strings.Fields(probe+" -o json"))...)
	cmd.Env = append(cmd.Env, "KVORUM_ENDPOINTS="+endpoints[0], "KVORUM_TIMEOUT=2s")
	out, _ := harness.Run(cmd) // a failure is a result
	if strings.Contains(out.Stderr, unsupported) {
		return facts{unsupported: true}
	}
	f[fmt.Sprint("exit ", cmd.ProcessState.ExitCode())] = true
	f.addJSON(out.Stdout)
	return f
}

var (
	metricLine = regexp.MustCompile(`(?m)^(\w+)(\{.*\})? `)
	labelName  = regexp.MustCompile(`[{,](\w+)="`)
)

func (f facts) addResponse(url string) {
	client := http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get(url)
	if err != nil {
		f["no response"] = true
		return
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body) // a truncated body shows as a difference
	f[fmt.Sprint("HTTP ", resp.StatusCode)] = true
	if !strings.HasSuffix(url, "/metrics") || resp.StatusCode != http.StatusOK {
		f.addJSON(string(body))
		return
	}
	for _, metric := range metricLine.FindAllStringSubmatch(string(body), -1) {
		f[metric[1]] = true
		for _, label := range labelName.FindAllStringSubmatch(metric[2], -1) {
			f[metric[1]+"{"+label[1]+"}"] = true
		}
	}
}

func (f facts) addJSON(text string) {
	var value any
	for values := json.NewDecoder(strings.NewReader(text)); values.Decode(&value) == nil; {
		f.addShape("$", value)
	}
}

func (f facts) addShape(path string, value any) {
	f[fmt.Sprintf("%s %T", path, value)] = true
	switch value := value.(type) {
	case map[string]any:
		for name, field := range value {
			f.addShape(path+"."+name, field)
		}
	case []any:
		for _, element := range value {
			f.addShape(path+"[]", element)
		}
	}
}
