package globals

import (
	"expvar"
	"flag"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	_ "github.com/kvorum/kvorum"
	_ "github.com/kvorum/kvorum/client"
	_ "github.com/kvorum/kvorum/client/clusterspb"
	_ "github.com/kvorum/kvorum/client/fence"
	_ "github.com/kvorum/kvorum/client/keyspb"
	_ "github.com/kvorum/kvorum/client/memberspb"
	_ "github.com/kvorum/kvorum/client/session"
	_ "github.com/kvorum/kvorum/hammer"
	_ "github.com/kvorum/kvorum/host"
	_ "github.com/kvorum/kvorum/host/hostclient"
	_ "github.com/kvorum/kvorum/host/hostpb"
	_ "github.com/kvorum/kvorum/host/hosttest"
	_ "github.com/kvorum/kvorum/host/multi"
	_ "github.com/kvorum/kvorum/replica"
	_ "github.com/kvorum/kvorum/replica/archive"
	_ "github.com/kvorum/kvorum/replica/archive/place"
	_ "github.com/kvorum/kvorum/replica/core"
	_ "github.com/kvorum/kvorum/replica/directio"
	_ "github.com/kvorum/kvorum/replica/eintr"
	_ "github.com/kvorum/kvorum/replica/group"
	_ "github.com/kvorum/kvorum/replica/raftlog"
	_ "github.com/kvorum/kvorum/replica/transport"
	_ "github.com/kvorum/kvorum/replica/witness"
)

// TestImportsHaveNoGlobalEffects checks the registries of a program that links all public packages.
func TestImportsHaveNoGlobalEffects(t *testing.T) {
	for _, path := range []string{"/", "/debug/pprof/", "/metrics"} {
		request := httptest.NewRequest(http.MethodGet, path, nil)
		if _, pattern := http.DefaultServeMux.Handler(request); pattern != "" {
			t.Errorf("the default mux serves %s", pattern)
		}
	}
	expect := func(kind, name string, prefixes ...string) {
		matches := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
		if !slices.ContainsFunc(prefixes, matches) {
			t.Errorf("the %s %s is registered globally", kind, name)
		}
	}
	flag.VisitAll(func(f *flag.Flag) { expect("flag", f.Name, "test.") })
	expvar.Do(func(v expvar.KeyValue) { expect("variable", v.Key, "cmdline", "memstats") })
	families, err := prometheus.DefaultGatherer.Gather()
	if err != nil {
		t.Error(err)
	}
	for _, f := range families {
		expect("metric", f.GetName(), "go_", "process_")
	}
	for f := range protoregistry.GlobalFiles.RangeFiles {
		goPackage := f.Options().(*descriptorpb.FileOptions).GetGoPackage()
		if strings.Contains(goPackage, "/kvorum/") && !strings.Contains(goPackage, "/examples/") {
			expect("file", f.Path(), "kvorum_")
			expect("package", string(f.Package()), "kvorum.")
		}
	}
}

// TestDefaultMuxHasOnlyUnavoidablePages checks that the packages that register debug pages are
// linked only where gRPC, Pebble and Prometheus link them anyway. A ServeMux cannot drop a route,
// and replacing the default one would also drop the routes of the program.
func TestDefaultMuxHasOnlyUnavoidablePages(t *testing.T) {
	debugPackages := func(args string) []string {
		cmd := exec.Command("go", strings.Fields("list -deps "+args)...)
		cmd.Dir = "../../.."
		out, err := cmd.Output()
		if err != nil {
			t.Fatal(cmd, err)
		}
		debug := regexp.MustCompile(`(?m)^(expvar|net/http/pprof|golang.org/x/net/trace)$`)
		return debug.FindAllString(string(out), -1)
	}
	for packages, want := range map[string][]string{
		"./client/... ./replica ./hammer":  nil,
		". ./host/... ./replica/...":       {"expvar"},
		"github.com/cockroachdb/pebble/v2": {"expvar"},
	} {
		if got := debugPackages("-tags=grpcnotrace " + packages); !slices.Equal(got, want) {
			t.Errorf("%s link %v, but docs/guides/embedding.md assumes %v", packages, got, want)
		}
	}
}
