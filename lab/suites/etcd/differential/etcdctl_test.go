package differential

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// TestEtcdctl runs the scripts in testdata/etcdctl; see [etcdctlScript] for the syntax. Scripts
// with dedicated clusters run in parallel.
func TestEtcdctl(t *testing.T) {
	for name, script := range readScripts(t) {
		t.Run(name, func(t *testing.T) {
			if script.members == 0 {
				compare(t, script.run)
				return
			}
			t.Parallel()
			p := ownPair(t, script.members, script.flags...)
			compareOn(t, p, script.run)
		})
	}
}

// TestShortIDsAreMasked covers member IDs that are short because leading zeros are not printed.
func TestShortIDsAreMasked(t *testing.T) {
	for _, id := range []string{
		"3e0ae0cd14b75", "8e9e05c52164694d", "1091842634533749", "10276657743932975437",
	} {
		if got := idPattern.ReplaceAllString(id+", started", "ID"); got != "ID, started" {
			t.Errorf("%s is shown as %q", id, got)
		}
	}
}

// readScripts reads testdata/etcdctl.
func readScripts(t *testing.T) map[string]etcdctlScript {
	t.Helper()
	files, err := filepath.Glob("testdata/etcdctl/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts: %v", err)
	}
	out := map[string]etcdctlScript{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		script, err := parseScript(string(text))
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		out[strings.TrimSuffix(filepath.Base(file), ".txt")] = script
	}
	return out
}

func (e etcdctlScript) run(s *script) {
	defer s.killBackground()
	for _, c := range e.commands {
		s.etcdctl(c)
	}
}

const (
	// etcdctlTimeout bounds one etcdctl invocation or wait.
	etcdctlTimeout = 60 * time.Second
	// retryPause is the delay between attempts of a retried command.
	retryPause = 50 * time.Millisecond
)

// etcdctl runs one step of a script.
func (s *script) etcdctl(c command) {
	ctx, cancel := context.WithTimeout(s.ctx, etcdctlTimeout)
	defer cancel()
	if c.differs != "" {
		s.expectDifference(c.differs)
	}
	switch c.verb {
	case "start":
		s.startBackground(c)
	case "expect":
		s.expectBackground(ctx, c)
	case "input":
		s.inputBackground(c)
	case "interrupt", "end":
		s.endBackground(ctx, c)
	default:
		s.record(c.line, s.tryEtcdctl(ctx, c))
	}
}

// tryEtcdctl runs a command, retrying it if the script requests that, and returns the last exit
// status and output.
func (s *script) tryEtcdctl(ctx context.Context, c command) string {
	for {
		var stdout, stderr bytes.Buffer
		cmd := s.prepare(ctx, c)
		cmd.Stdin = strings.NewReader(s.substitute(c.stdin))
		cmd.Stdout, cmd.Stderr = &stdout, &stderr
		err := cmd.Run()
		var exit *exec.ExitError
		if err != nil && !errors.As(err, &exit) {
			return "etcdctl could not be run: " + err.Error()
		}
		again := c.verb == "retry" && err != nil ||
			c.verb == "until" && !strings.Contains(stdout.String(), s.substitute(c.text))
		if again && ctx.Err() == nil {
			pause(ctx, retryPause)
			continue
		}
		s.capture(c, stdout.String())
		return s.render(c, cmd.ProcessState.ExitCode(), stdout.String(), stderr.String())
	}
}

// pause sleeps for d or until ctx is canceled.
func pause(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// prepare builds the etcdctl process for a command.
func (s *script) prepare(ctx context.Context, c command) *exec.Cmd {
	endpoints := s.side.cluster.Addresses()
	if c.member > 0 {
		endpoints = endpoints[c.member-1 : c.member]
		catchUp(ctx, s.side.kv(c.member-1))
	}
	args := []string{"--endpoints=" + strings.Join(endpoints, ","), "--command-timeout=20s"}
	if c.args[0] == "snapshot" || c.args[0] == "__complete" {
		args = args[:1]
	}
	for _, a := range c.args {
		args = append(args, s.substitute(a))
	}
	cmd := exec.CommandContext(ctx, shared.etcdctl, args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	cmd.WaitDelay = time.Second
	return cmd
}

var (
	revisionPattern = regexp.MustCompile(`\{rev\+(\d+)\}`)
	wordPattern     = regexp.MustCompile(`\{([a-z]+[0-9]*)\}`)
)

func (s *script) substitute(text string) string {
	text = revisionPattern.ReplaceAllStringFunc(text, func(m string) string {
		n, _ := strconv.ParseInt(revisionPattern.FindStringSubmatch(m)[1], 10, 64)
		return strconv.FormatInt(s.base+n, 10)
	})
	return wordPattern.ReplaceAllStringFunc(text, func(m string) string {
		return s.word(m[1 : len(m)-1])
	})
}

// word expands a name in braces to its captured value or to one of these:
//
//	client1, peer1    the addresses of member 1
//	id1               the ID of member 1, in hexadecimal
//	leader, follower  the ID of the leader or of a follower
//	dir               a scratch directory
//	large             a string of 40,000 x characters
func (s *script) word(name string) string {
	if w, ok := s.captured[name]; ok {
		return w
	}
	if name == "large" {
		return strings.Repeat("x", 40000)
	}
	if name == "dir" {
		return filepath.Dir(s.side.cluster.Members[0].Dir)
	}
	if name == "leader" || name == "follower" {
		return s.leaderID(name == "leader")
	}
	kind := strings.TrimRight(name, "0123456789")
	n, _ := strconv.Atoi(strings.TrimPrefix(name, kind))
	if n < 1 || n > len(s.side.cluster.Members) {
		return "{" + name + "}"
	}
	switch m := s.side.cluster.Members[n-1]; kind {
	case "client":
		return m.Client
	case "peer":
		return m.Peer
	case "id":
		return s.memberID(n - 1)
	}
	return "{" + name + "}"
}

func (s *script) memberID(i int) string {
	ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
	defer cancel()
	r, err := pb.NewMaintenanceClient(s.side.conns[i]).Status(ctx, &pb.StatusRequest{})
	if err != nil {
		return "no-id: " + err.Error()
	}
	return strconv.FormatUint(r.Header.MemberId, 16)
}

// leaderID returns the ID of the leader, or of the first follower if leader is false.
func (s *script) leaderID(leader bool) string {
	ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
	defer cancel()
	for _, conn := range s.side.conns {
		r, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
		if err == nil && (r.Leader == r.Header.MemberId) == leader {
			return strconv.FormatUint(r.Header.MemberId, 16)
		}
	}
	return "none"
}

// capture stores the captured part of a command's output.
func (s *script) capture(c command, stdout string) {
	if c.capture.name == "" {
		return
	}
	if s.captured == nil {
		s.captured = map[string]string{}
	}
	s.captured[c.capture.name] = "nothing"
	if m := c.capture.pattern.FindStringSubmatch(stdout); len(m) > 1 {
		s.captured[c.capture.name] = m[1]
	}
}

func indent(prefix, text string) string {
	if text == "" {
		return ""
	}
	return prefix + strings.ReplaceAll(strings.TrimSuffix(text, "\n"), "\n", "\n"+prefix) + "\n"
}

// idPattern matches a member or lease ID in decimal or hexadecimal. IDs are random and printed
// without leading zeros, so one in 4,000 is three or more digits short.
var idPattern = regexp.MustCompile(`\b[0-9a-f]{9,20}\b`)

// masks replace output that necessarily differs between two clusters.
var masks = []textMask{
	{
		regexp.MustCompile(`("(?:cluster_id|member_id|raft_term|ClusterID|MemberID|RaftTerm)"\s*:\s*)"?[0-9a-f]+"?`), "${1}N",
	},
	{regexp.MustCompile(`"ts":"[^"]*"`), `"ts":"T"`},
	{regexp.MustCompile(`etcd-endpoints://0x[0-9a-f]+/[^"]*`), "TARGET"},
	{regexp.MustCompile(`"Peer\{[^"]*\}"`), `"PEER"`},
	{regexp.MustCompile(`took(:? =|) \d\S+`), "took = T"},
	{regexp.MustCompile(`"took":"[^"]*"`), `"took":"T"`},
	// Whether an interrupted etcdctl prints this warning is a race.
	{regexp.MustCompile(`(?m)^\{.*code = Canceled desc = context canceled"\}\n?`), ""},
}

// commandMasks holds additional masks, keyed by the command's first word.
var commandMasks = map[string][]textMask{
	"lease": {
		{regexp.MustCompile(`0x[0-9a-f]+`), "POINTER"},
		{regexp.MustCompile(` +5:\d+`), ""}, // leader_id, in an error that prints the response
		{regexp.MustCompile(`(remaining\(|"ttl":|"TTL" : )\d+`), "${1}T"},
		{idPattern, "LEASE"},
	},
	"lock":  electionMasks,
	"elect": electionMasks,
	"get":   {{regexp.MustCompile(`/[0-9a-f]{9,16}\b|\b\d{9,20}\b`), "LEASE"}},
	"alarm": {{regexp.MustCompile(`(memberID"?\s*:\s*|MemberID" : |ID:)\d+`), "${1}N"}},
	"snapshot": {
		// etcd sets its storage version a few seconds after startup and omits this line until then.
		{regexp.MustCompile(`(?m)^Server version .*\n?`), ""},
		{regexp.MustCompile(`"size":"[^"]*"`), `"size":"SIZE"`},
	},
}

// electionMasks mask lock and election keys, which contain a lease ID.
var electionMasks = []textMask{
	{idPattern, "LEASE"},
	{regexp.MustCompile(`"key":"[^"]*"`), `"key":"KEY"`},
}

// clusterMasks apply to commands that list members. Members are ordered by ID, so their names are
// masked and the lines are sorted.
var clusterMasks = []textMask{
	{regexp.MustCompile(`\b(CLIENT|PEER|m)[123]\b`), "${1}"},
	{regexp.MustCompile(`\d+(\.\d+)?\s?(ms|µs|s)\b`), "T"},
	{regexp.MustCompile(`\b\d+(\.\d+)? [kMG]?B\b`), "SIZE"},
	{idPattern, "ID"},
	{regexp.MustCompile(`\b\d+%`), "PERCENT"},
	{regexp.MustCompile(`\b\d+\b`), "N"},
	{regexp.MustCompile(`[-─]{2,}`), "--"},
	{regexp.MustCompile(` {2,}`), " "},
}

// aboutMembers are the commands whose output needs the clusterMasks.
var aboutMembers = []string{"member", "endpoint", "move-leader", "defrag"}

// render returns the comparable output of a finished command.
func (s *script) render(c command, exit int, stdout, stderr string) string {
	text := fmt.Sprintf("exit %d\n%s%s", exit, s.mask(stdout, c),
		indent("stderr: ", s.mask(stderr, c)))
	for _, m := range c.masks {
		text = m.pattern.ReplaceAllString(text, m.with)
	}
	return text
}

// mask makes the output of a command comparable.
func (s *script) mask(text string, c command) string {
	if c.format() == "protobuf" {
		text = renderProtobuf(text, c)
	}
	for i, m := range s.side.cluster.Members {
		text = strings.ReplaceAll(text, m.Client, fmt.Sprintf("CLIENT%d", i+1))
		text = strings.ReplaceAll(text, m.Peer, fmt.Sprintf("PEER%d", i+1))
		if m.Dir != "" {
			text = strings.ReplaceAll(text, filepath.Dir(m.Dir), "DIR")
		}
	}
	for name, value := range s.captured {
		text = strings.ReplaceAll(text, value, "<"+name+">")
	}
	for _, m := range slices.Concat(masks, commandMasks[c.args[0]]) {
		text = m.pattern.ReplaceAllString(text, m.with)
	}
	if !slices.Contains(aboutMembers, c.args[0]) {
		return text
	}
	for _, m := range clusterMasks {
		text = m.pattern.ReplaceAllString(text, m.with)
	}
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	slices.Sort(lines)
	return strings.Join(lines, "\n") + "\n"
}
