package main

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/util/procgroup/helper"
)

// initializedBytes runs the test binary as kvorum, and returns the bytes that the initialization of
// each package has allocated.
func initializedBytes(t *testing.T, args ...string) map[string]int {
	t.Helper()
	cmd := exec.Command(os.Args[0], args...)
	cmd.Env = append(os.Environ(), beProgramEnv+"=1", "GODEBUG=inittrace=1")
	trace, err := cmd.CombinedOutput()
	must(t)(nil, err)
	line := regexp.MustCompile(`(?m)^init (\S+) @.* (\d+) bytes`)
	sizes := map[string]int{}
	for _, match := range line.FindAllStringSubmatch(string(trace), -1) {
		sizes[match[1]], _ = strconv.Atoi(match[2])
	}
	if len(sizes) == 0 {
		t.Fatalf("no trace of the initialization: %s", trace)
	}
	return sizes
}

// Every command pays for the initialization of all packages, mostly in page faults.
func TestInitializationIsSmall(t *testing.T) {
	if testing.Short() {
		t.Skip("the race detector allocates too")
	}
	const maxOwnBytes, maxBytes = 350 << 10, 2800 << 10
	own, all := 0, 0
	for name, size := range initializedBytes(t, "version") {
		if strings.Contains(name, "/testutil/") || strings.HasSuffix(name, "/cmd/kvorum") {
			continue
		}
		all += size
		if strings.HasPrefix(name, "github.com/kvorum/") {
			own += size
		}
	}
	if own > maxOwnBytes || all > maxBytes {
		t.Errorf("packages allocate %d bytes at startup (limit %d), and ours %d (limit %d): find "+
			"the new ones with GODEBUG=inittrace=1, and use sync.OnceValue",
			all, maxBytes, own, maxOwnBytes)
	}
}

func TestHelperProcessSkipsInitialization(t *testing.T) {
	const maxPackages = 60
	// The guard rejects this process group, and exits.
	if sizes := initializedBytes(t, helper.GuardArg, "0", "1s"); len(sizes) > maxPackages {
		t.Errorf("%d packages are initialized, limit %d: %v", len(sizes), maxPackages, sizes)
	}
}

// startedCalls returns the number of RPCs that a member has received, by method.
func startedCalls(t *testing.T, s *served) map[string]int {
	t.Helper()
	resp, err := http.Get("http://" + s.client + "/metrics?name[]=grpc_server_started_total")
	must(t)(nil, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must(t)(nil, err)
	line := regexp.MustCompile(`grpc_server_started_total\{grpc_method="(\w+)".* (\d+)`)
	calls := map[string]int{}
	for _, match := range line.FindAllStringSubmatch(string(text), -1) {
		n, _ := strconv.Atoi(match[2])
		calls[match[1]] += n
	}
	return calls
}

func TestRequestsOfShortCommands(t *testing.T) {
	s := startServed(t, "http")
	for _, c := range [][2]string{
		{"put k v", "Put:1"},
		{"get k", "Range:1"},
		{"del k", "Check:1 DeleteRange:1"},
		{"compact 2", "Compact:1"},
		{"lease grant 60", "LeaseGrant:1"},
		{"lease list", "LeaseLeases:1"},
		{"member list", "MemberList:1"},
		{"alarm list", "Alarm:1"},
		{"auth status", "AuthStatus:1"},
		{"role add r", "RoleAdd:1"},
		{"role grant-permission r read k", "RoleGrantPermission:1"},
		{"role list", "RoleList:1"},
		{"user add u --no-password", "UserAdd:1"},
		{"user grant-role u r", "UserGrantRole:1"},
		{"user list", "UserList:1"},
		{"lock l true", "LeaseGrant:1 LeaseRevoke:1"},
	} {
		before := startedCalls(t, s)
		r := runLine(t, "", append(strings.Fields(c[0]), "--endpoints", s.client)...)
		calls := startedCalls(t, s)
		for method := range calls {
			calls[method] -= before[method]
		}
		maps.DeleteFunc(calls, func(_ string, n int) bool { return n == 0 })
		// A lock is created, checked and deleted. Its supervision adds a keep-alive, a read and a
		// watch in the background, unless the program exits first.
		for method, most := range map[string]int{"Txn": 4, "Watch": 1, "LeaseKeepAlive": 1} {
			if strings.HasPrefix(c[0], "lock") && calls[method] <= most {
				delete(calls, method)
			}
		}
		if got := fmt.Sprint(calls); r.status != 0 || got != "map["+c[1]+"]" {
			t.Errorf("%s sent %s, want %s: %v", c[0], got, c[1], r)
		}
	}
}
