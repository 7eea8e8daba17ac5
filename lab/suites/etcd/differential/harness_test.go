package differential

import (
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/lab/harness"
)

// TestDiffStep checks that the comparison detects each kind of mismatch.
func TestDiffStep(t *testing.T) {
	listed := "listed"
	if known, err := differences(); err != nil {
		t.Fatal(err)
	} else {
		known[listed] = "for this test"
		defer delete(known, listed)
	}
	was := shared.subjectIsKvorum
	shared.subjectIsKvorum = true
	defer func() { shared.subjectIsKvorum = was }()
	for _, c := range []struct {
		name          string
		etcd, subject step
		want          string
	}{
		{"equal", step{request: "a", response: "1"}, step{request: "a", response: "1"}, ""},
		{"not equal", step{request: "a", response: "1"}, step{request: "a", response: "2"},
			"subject: 2"},
		{"other steps", step{request: "a"}, step{request: "b"}, "not the same on both sides"},
		{
			"announced", step{request: "a", response: "1", differs: listed},
			step{request: "a", response: "2", differs: listed}, "",
		},
		{
			"announced and gone", step{request: "a", response: "1", differs: listed},
			step{request: "a", response: "1", differs: listed}, "no longer exists",
		},
		{
			"announced, not listed", step{request: "a", response: "1", differs: "x"},
			step{request: "a", response: "2", differs: "x"}, "does not list",
		},
	} {
		got := diffStep(c.etcd, c.subject)
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q in it", c.name, got, c.want)
		}
	}
}

func TestLongAnswersAreCutWhereTheyDiffer(t *testing.T) {
	long := strings.Repeat("x", 5000)
	got := diffStep(step{request: "a", response: long + "1" + long}, step{
		request: "a", response: long + "2" + long,
	})
	if !strings.Contains(got, "x1x") || !strings.Contains(got, "x2x") || len(got) > 2000 {
		t.Errorf("%d bytes: %s", len(got), got)
	}
}

func TestParseDifferences(t *testing.T) {
	doc := "| name | what | why |\n|---|---|---|\n| `one-thing` | x | because |\n| `no-reason` | " +
		"x |  |\ntext `other` | x | y |\n"
	got := parseDifferences(doc)
	want := map[string]string{"one-thing": "because", "no-reason": ""}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestParseScript(t *testing.T) {
	got, err := parseScript("# comment\ncluster 2 --x=1\nput \"a\\x00\" b\n| line " +
		"1\n|\n\ndiffers some-name\n@2 get {rev+3}  x\n" +
		"capture id (\\d+) y\nmasked \"a b\" c\nuntil two get a\nstart bg watch k\nexpect bg " +
		"some text\nend bg\n")
	want := []command{
		{line: `put "a\x00" b`, args: []string{"put", "a\x00", "b"}, stdin: "line 1\n\n"},
		{
			line: "@2 get {rev+3}  x", args: []string{"get", "{rev+3}", "x"}, member: 2,
			differs: "some-name",
		},
		{line: "until two get a", verb: "until", text: "two", args: []string{"get", "a"},
			capture: capture{"id", regexp.MustCompile(`(\d+) y`)},
			masks:   []textMask{{regexp.MustCompile("a b"), "c"}}},
		{line: "start bg watch k", verb: "start", name: "bg", args: []string{"watch", "k"}},
		{line: "expect bg some text", verb: "expect", name: "bg", text: "some text"},
		{line: "end bg", verb: "end", name: "bg"},
	}
	if err != nil || got.members != 2 || !slices.Equal(got.flags, []string{"--x=1"}) ||
		!reflect.DeepEqual(got.commands, want) {
		t.Errorf("got  %+v, %v\nwant %+v", got, err, want)
	}
	for _, bad := range []string{
		"| input first", `put "open`, "@x get", "until done", "cluster many", "capture x (",
	} {
		if _, err := parseScript(bad); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
	s := &script{
		base: 40, captured: map[string]string{"lease": "7f"},
		side: &side{cluster: &harness.Cluster{}},
	}
	flags := s.substitute("--rev={rev+2} {rev+10} {lease} {none}")
	if flags != "--rev=42 50 7f {none}" {
		t.Errorf("got %q", flags)
	}
}

func TestScriptFormats(t *testing.T) {
	got, err := parseScript("formats watch k -- echo\n")
	if err != nil || len(got.commands) != len(outputFormats) {
		t.Fatalf("got %+v, %v", got, err)
	}
	for i, c := range got.commands {
		if want := []string{
			"watch", "k", "-w", outputFormats[i], "--", "echo",
		}; !slices.Equal(c.args, want) || c.format() != outputFormats[i] {
			t.Errorf("got %q in format %s, want %q", c.args, c.format(), want)
		}
	}
	leaves := []string{"get", "lease grant", "lease revoke"}
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"lease", "grant", "5"}, "lease grant"},
		{[]string{"get", "lease", "grant"}, "get"}, {[]string{"lease"}, ""},
	} {
		if got := (command{args: c.args}).path(leaves); got != c.want {
			t.Errorf("%q is %q, want %q", c.args, got, c.want)
		}
	}
}

func TestMasks(t *testing.T) {
	s := &script{
		side: &side{
			cluster: &harness.Cluster{
				Members: []*harness.Member{
					{Member: &procs.Member{Client: "127.0.0.1:10", Peer: "127.0.0.1:11"}},
					{Member: &procs.Member{Client: "127.0.0.1:20", Peer: "127.0.0.1:21"}},
				},
			},
		},
	}
	for _, c := range []struct{ command, text, want string }{
		{
			"get", `{"header":{"cluster_id":12,"member_id":34,"revision":5,"raft_term":2}}`,
			`{"header":{"cluster_id":N,"member_id":N,"revision":5,"raft_term":N}}`,
		},
		{"get", `"Revision" : 5, "RaftTerm" : 7`, `"Revision" : 5, "RaftTerm" : N`},
		{"get", "127.0.0.1:20 123 kB", "CLIENT2 123 kB"},
		{
			"endpoint",
			"127.0.0.1:20, 8e9e05c52164694d, 3.7.3, 25 kB, 80%, true, 2, 8\n127.0.0.1:10, a, 1.5ms",
			"CLIENT, ID, N.N.N, SIZE, PERCENT, true, N, N\nCLIENT, a, T\n",
		},
	} {
		if got := s.mask(c.text, command{args: []string{c.command}}); got != c.want {
			t.Errorf("%s: got %q, want %q", c.command, got, c.want)
		}
	}
	resp := &pb.TxnResponse{
		Header: &pb.ResponseHeader{ClusterId: 5, MemberId: 6, RaftTerm: 7, Revision: 8},
		Responses: []*pb.ResponseOp{
			{
				Response: &pb.ResponseOp_ResponsePut{
					ResponsePut: &pb.PutResponse{
						Header: &pb.ResponseHeader{Revision: 9, RaftTerm: 3},
					},
				},
			},
		},
	}
	maskHeaders(resp.ProtoReflect())
	inner := resp.Responses[0].GetResponsePut().Header
	if h := resp.Header; h.ClusterId != 1 || h.MemberId != 1 || h.RaftTerm != 1 ||
		h.Revision != 8 || inner.RaftTerm != 1 || inner.ClusterId != 0 || inner.Revision != 9 {
		t.Errorf("got %v", resp)
	}
}
