package main

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/kvorum/kvorum/internal/testutil/repolint"
)

// surface is the externally visible API of a binary: its commands and their flags, gRPC services
// and messages, and HTTP routes. It maps headings to items.
type surface map[string][]string

func (s surface) add(heading, format string, args ...any) {
	if item := fmt.Sprintf(format, args...); !slices.Contains(s[heading], item) {
		s[heading] = append(s[heading], item)
	}
}

// TestReleasedSurface checks that each item of the latest release's API surface still exists, or
// has an upgrade step in the changelog.
func TestReleasedSurface(t *testing.T) {
	s := newServe(t, filepath.Join(t.TempDir(), "data"))
	s.start(t)
	peer := strings.TrimPrefix(s.args[slices.IndexFunc(s.args, isPeerFlag)], peerFlag)
	help := func(command ...string) string {
		return runLine(t, "", append(command, "--help")...).out
	}
	now := surfaceOf(t, help, s.client, peer)
	records, err := filepath.Glob(filepath.Join(releasesDir, "*", "surface.txt"))
	if err != nil || len(records) != 1 {
		t.Fatalf("want the record of only the latest release, got %q: %v", records, err)
	}
	steps := repolint.UpgradeSteps(t, filepath.Join("..", ".."), repolint.NewestRelease)
	heading := ""
	for line := range strings.Lines(readFile(t, records[0])) {
		item, isItem := strings.CutPrefix(strings.TrimSuffix(line, "\n"), "\t")
		if !isItem {
			heading = item
			continue
		}
		if !slices.Contains(now[heading], item) && !hasUpgradeStep(steps, heading, item) {
			t.Errorf(`%s: %s has changed: restore it, or name it in CHANGELOG.md under `+
				`"Before you upgrade"`, heading, item)
		}
	}
}

// hasUpgradeStep reports whether the steps name an item as code, or the removal of its command.
func hasUpgradeStep(steps, heading, item string) bool {
	if flag := regexp.MustCompile(`--[a-z0-9-]+`).FindString(item); flag != "" {
		item = flag
	}
	return regexp.MustCompile("[` ]"+regexp.QuoteMeta(item)+"[`=]").MatchString(steps) ||
		strings.Contains(steps, "`"+heading+"` is removed")
}

const peerFlag = "--listen-peer-urls=http://"

func isPeerFlag(arg string) bool { return strings.HasPrefix(arg, peerFlag) }

// surfaceOf collects the commands from a binary's help, and everything else from a running member.
func surfaceOf(t *testing.T, help func(command ...string) string, client, peer string) surface {
	t.Helper()
	s := make(surface)
	s.commands(help, nil)
	for _, f := range describe(t, client) {
		s.file(f)
	}
	s.routes(t, client, peer)
	return s
}

// String lists the sorted headings, each followed by its items.
func (s surface) String() string {
	var b strings.Builder
	for _, heading := range slices.Sorted(maps.Keys(s)) {
		fmt.Fprintln(&b, heading)
		for _, item := range slices.Sorted(slices.Values(s[heading])) {
			fmt.Fprintf(&b, "\t%s\n", item)
		}
	}
	return b.String()
}

var (
	// helpCommand matches a command with its description, or a topic with its commands.
	helpCommand = regexp.MustCompile(`^  (?:([a-z][a-z0-9-]*) +\S|[A-Z]\w+: +(.*))`)
	// helpFlag matches a flag with its value type or, for a member flag, its default.
	helpFlag = regexp.MustCompile(`^ +(-\w, )?(--[a-z0-9-]+)( \S+)?(?: {3}.*)?$`)
)

// listsCommands reports whether a help heading introduces a list of commands.
func listsCommands(heading string) bool { return strings.HasSuffix(heading, " Commands:") }

// commands adds a command, its flags and its subcommands.
func (s surface) commands(help func(command ...string) string, command []string) {
	name := strings.Join(append([]string{"kvorum"}, command...), " ")
	s.add("commands", "%s", name)
	section := ""
	for line := range strings.Lines(help(command...)) {
		line = strings.TrimRight(line, "\n")
		if !strings.HasPrefix(line, " ") {
			section = line
		}
		m := helpCommand.FindStringSubmatch(line)
		if m != nil && listsCommands(section) && m[1] != "help" {
			for sub := range strings.SplitSeq(m[1]+m[2], ", ") {
				s.commands(help, append(slices.Clone(command), sub))
			}
		}
		if m = helpFlag.FindStringSubmatch(line); m != nil && section != "Examples:" {
			s.add(name, "%s%s%s", m[1], m[2], m[3])
		}
	}
}

// memberMessages are the messages of the peer protocol and the Raft log that no service refers to.
var memberMessages = []string{
	"raftpb.Message", "raftpb.ConfChangeV2", "etcdserverpb.InternalRaftRequest",
}

// describe fetches the protobuf file descriptors from a member's reflection service.
func describe(t *testing.T, address string) map[string]*descriptorpb.FileDescriptorProto {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t)(conn, err)
	defer conn.Close()
	stream, err := reflectionpb.NewServerReflectionClient(conn).ServerReflectionInfo(ctx)
	must(t)(stream, err)
	call := func(r *reflectionpb.ServerReflectionRequest) *reflectionpb.ServerReflectionResponse {
		must(t)(nil, stream.Send(r))
		resp, err := stream.Recv()
		must(t)(resp, err)
		return resp
	}
	symbols := slices.Clone(memberMessages)
	list := &reflectionpb.ServerReflectionRequest{
		MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{},
	}
	for _, service := range call(list).GetListServicesResponse().GetService() {
		symbols = append(symbols, service.GetName())
	}
	files := make(map[string]*descriptorpb.FileDescriptorProto)
	for _, symbol := range symbols {
		resp := call(&reflectionpb.ServerReflectionRequest{
			MessageRequest: &reflectionpb.ServerReflectionRequest_FileContainingSymbol{
				FileContainingSymbol: symbol,
			}})
		if resp.GetErrorResponse() != nil {
			t.Fatalf("%s: %v", symbol, resp.GetErrorResponse())
		}
		for _, b := range resp.GetFileDescriptorResponse().GetFileDescriptorProto() {
			f := new(descriptorpb.FileDescriptorProto)
			must(t)(nil, proto.Unmarshal(b, f))
			files[f.GetName()] = f
		}
	}
	return files
}

var streaming = map[bool]string{true: "stream of "}

// file adds the services and messages of a Kvorum or etcd protobuf file.
func (s surface) file(f *descriptorpb.FileDescriptorProto) {
	if strings.HasPrefix(f.GetPackage(), "google.") || strings.HasPrefix(f.GetPackage(), "grpc.") {
		return
	}
	for _, service := range f.GetService() {
		for _, m := range service.GetMethod() {
			s.add("service "+f.GetPackage()+"."+service.GetName(), "%s: %s%s to %s%s", m.GetName(),
				streaming[m.GetClientStreaming()], m.GetInputType(),
				streaming[m.GetServerStreaming()], m.GetOutputType())
			rule, _ := proto.GetExtension(m.GetOptions(),
				annotations.E_Http).(*annotations.HttpRule)
			if rule.GetPost() != "" {
				s.add(routes, "POST %s", rule.GetPost())
			}
		}
	}
	s.enums(f.GetPackage(), f.GetEnumType())
	for _, m := range f.GetMessageType() {
		s.message(f.GetPackage(), m)
	}
}

func (s surface) message(in string, m *descriptorpb.DescriptorProto) {
	name := in + "." + m.GetName()
	for _, f := range m.GetField() {
		kind := strings.ToLower(strings.TrimPrefix(f.GetType().String(), "TYPE_")) + f.GetTypeName()
		if f.GetLabel() == descriptorpb.FieldDescriptorProto_LABEL_REPEATED {
			kind = "repeated " + kind
		}
		s.add("message "+name, "%d %s %s", f.GetNumber(), f.GetName(), kind)
	}
	s.enums(name, m.GetEnumType())
	for _, inner := range m.GetNestedType() {
		s.message(name, inner)
	}
}

func (s surface) enums(in string, enums []*descriptorpb.EnumDescriptorProto) {
	for _, e := range enums {
		for _, v := range e.GetValue() {
			s.add("enum "+in+"."+e.GetName(), "%d %s", v.GetNumber(), v.GetName())
		}
	}
}

const routes, peerRoutes = "routes", "routes of the peer port"

// plainRoutes are the HTTP routes that no gRPC service declares. The order matters: the key is
// written before it is read.
var plainRoutes = []string{
	"GET /version", "GET /health", "GET /metrics", "GET /debug/vars",
	"GET /livez", "GET /readyz", "GET /livez/serializable_read", "GET /readyz/linearizable_read",
	"GET /console/", "GET /console/v1/cluster", "GET /console/v1/events",
	"GET /console/v1/children", "GET /console/v1/search", "GET /console/v1/history",
	"PUT /kv/released", "GET /kv/released", "DELETE /kv/released",
}

var plainPeerRoutes = []string{
	"GET /members", "GET /version", "GET /health", "GET /livez", "GET /readyz",
}

// routes records the routes that the member serves.
func (s surface) routes(t *testing.T, client, peer string) {
	t.Helper()
	s[routes] = slices.DeleteFunc(s[routes], func(route string) bool {
		// Probe with GET, which has no side effects.
		return !hasRoute(t, client, strings.Replace(route, "POST", "GET", 1))
	})
	for _, route := range plainRoutes {
		if hasRoute(t, client, route) {
			s.add(routes, "%s", route)
		}
	}
	for _, route := range plainPeerRoutes {
		if hasRoute(t, peer, route) {
			s.add(peerRoutes, "%s", route)
		}
	}
}

func hasRoute(t *testing.T, address, route string) bool {
	t.Helper()
	method, path, _ := strings.Cut(route, " ")
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+address+path, nil)
	must(t)(req, err)
	resp, err := http.DefaultClient.Do(req)
	must(t)(resp, err)
	defer resp.Body.Close()
	return resp.StatusCode != http.StatusNotFound
}
