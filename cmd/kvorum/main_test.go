package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/cli"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/kvtext"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/util/buildinfo"
)

// beProgramEnv makes the test binary run as kvorum, for tests that need separate processes.
const beProgramEnv = "KVORUM_TEST_BE_PROGRAM"

const (
	exitFailure, exitUsage      = cmdutil.ExitFailure, cmdutil.ExitUsage
	exitUnavailable, exitDenied = cmdutil.ExitUnavailable, cmdutil.ExitDenied
)

var run = cli.Kvorum.Run

func TestMain(m *testing.M) {
	if os.Getenv(beProgramEnv) != "" {
		main()
		return
	}
	for _, name := range []string{clientflags.EndpointsEnv, clientflags.EtcdctlEnv} {
		os.Unsetenv(name)
	}
	setUpParallelTests()
	// Saved plans must neither reach the developer's home nor come from it.
	state, err := os.MkdirTemp("", "kvorum-state")
	if err != nil {
		panic(err)
	}
	os.Setenv("XDG_STATE_HOME", state)
	status := m.Run()
	os.RemoveAll(state)
	os.Exit(status)
}

// result is the outcome of a command line.
type result struct {
	status      int
	out, errOut string
}

func runLine(t *testing.T, stdin string, args ...string) result {
	t.Helper()
	var out, errOut bytes.Buffer
	status := run(t.Context(), args, strings.NewReader(stdin), &out, &errOut)
	return result{status, out.String(), errOut.String()}
}

// runToTimeout runs a command that fails when the time limit in flag expires, and returns the
// result and the limit. The error contains found only if the command has made enough progress by
// then, so the limit is doubled, up to about 13 seconds, while found is missing.
func runToTimeout(t *testing.T, flag, found string, args ...string) (result, time.Duration) {
	t.Helper()
	for limit := 200 * time.Millisecond; ; limit *= 2 {
		r := runLine(t, "", append(args, flag+"="+limit.String())...)
		if r.status == 0 || strings.Contains(r.errOut, found) || limit > 10*time.Second {
			return r, limit
		}
	}
}

// String formats r for the scenario files: standard output, then standard error with the prefix "!
// ", then the exit status if it is not 0.
func (r result) String() string {
	var b strings.Builder
	b.WriteString(r.out)
	if r.out != "" && !strings.HasSuffix(r.out, "\n") {
		b.WriteString("(no newline)\n")
	}
	for line := range strings.Lines(r.errOut) {
		b.WriteString("! " + line)
	}
	if r.status != 0 {
		fmt.Fprintf(&b, "exit status %d\n", r.status)
	}
	return b.String()
}

// TestScenarios runs command lines against a fake member. The input of a "run" directive is a
// command line, optionally followed by lines for standard input. Values that vary between runs are
// replaced with uppercase placeholders.
func TestScenarios(t *testing.T) {
	testdata, err := filepath.Abs("testdata")
	if err != nil {
		t.Fatal(err)
	}
	datadriven.Walk(t, testdata, func(t *testing.T, path string) {
		f := startFake(t)
		t.Chdir(t.TempDir())
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd != "run" {
				d.Fatalf(t, "unknown command %s", d.Cmd)
			}
			line, stdin, _ := strings.Cut(d.Input, "\n")
			args, err := kvtext.SplitWords(line)
			if err != nil {
				d.Fatalf(t, "%v", err)
			}
			if !d.HasArg("bare") {
				args = append(args, "--endpoints="+f.url)
			}
			text := runLine(t, stdin, args...).String()
			text = strings.ReplaceAll(text, strings.TrimPrefix(f.url, "http://"), "ADDRESS")
			return strings.ReplaceAll(text, buildinfo.Read().String(), "VERSION")
		})
	})
}

// eachCommand runs f as a subtest for every command.
func eachCommand(t *testing.T, f func(t *testing.T, cmd *cobra.Command)) {
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		t.Run(cmd.CommandPath(), func(t *testing.T) { f(t, cmd) })
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk(cli.Kvorum.Root())
}

func TestEveryCommandIsDocumented(t *testing.T) {
	eachCommand(t, func(t *testing.T, cmd *cobra.Command) {
		if cmd.Short == "" || cmd.Long == "" || cmd.Example == "" || cmd.RunE == nil ||
			cmd.Args == nil {
			t.Errorf("Short, Long, Example, Args and RunE must be set")
		}
		if strings.HasSuffix(cmd.Short, ".") || strings.Contains(cmd.Short, "\n") {
			t.Errorf("Short %q: want one line without a final dot", cmd.Short)
		}
		if !strings.Contains(cmd.Example, "kvorum") {
			t.Errorf("Example %q does not call kvorum", cmd.Example)
		}
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if f.Usage == "" {
				t.Errorf("flag --%s has no usage text", f.Name)
			}
		})
	})
}

func TestEveryCommandHasHelp(t *testing.T) {
	eachCommand(t, func(t *testing.T, cmd *cobra.Command) {
		args := append(strings.Fields(cmd.CommandPath())[1:], "--help")
		r := runLine(t, "", args...)
		if r.status != 0 || !strings.Contains(r.out, "Usage:") ||
			cmd.HasParent() && !strings.Contains(r.out, cmd.Example) || r.errOut != "" {
			t.Errorf("--help: status %d\n%s%s", r.status, r.out, r.errOut)
		}
	})
}

func TestEveryCommandRejectsUnknownFlag(t *testing.T) {
	eachCommand(t, func(t *testing.T, cmd *cobra.Command) {
		args := append(strings.Fields(cmd.CommandPath())[1:], "--hepl")
		r := runLine(t, "", args...)
		if r.status != exitUsage || r.out != "" || strings.Count(r.errOut, "\n") != 1 ||
			!strings.Contains(r.errOut, "did you mean --help?") {
			t.Errorf("status %d\n%s%s", r.status, r.out, r.errOut)
		}
	})
}

// TestUsageErrorSuggestions checks the suggestions for common mistakes on the command line.
func TestUsageErrorSuggestions(t *testing.T) {
	for line, want := range map[string]string{
		"get a -endpoints=h:1":          "unknown flag -endpoints, did you mean --endpoints?",
		"get a -x":                      "unknown flag -x (",
		"get a --revision 7":            "unknown flag --revision, did you mean --rev?",
		"up --ports 27000":              "unknown flag --ports, did you mean --base-port?",
		"quota delete /a/":              "did you mean kvorum quota delete --prefix /a/?",
		"up --archive b --archive-key=": "--archive-key is empty",
		"up --name x": "--name: it is a flag of `kvorum serve`, which runs a " +
			"single member (",
		"up --max-txn-ops=9": "unknown flag --max-txn-ops: it is a flag of `kvorum " +
			"serve`, which runs a single member; KVORUM_MAX_TXN_OPS=... in the environment sets " +
			"it for all members",
		"set a b":                    `unknown command "set", did you mean put?`,
		"stop node2":                 `unknown command "stop", did you mean kvorum up stop?`,
		"kill node2":                 "did you mean kvorum up kill?",
		"PUT a b":                    "did you mean put?",
		"delete a":                   "did you mean del?",
		"compaction 7":               "did you mean compact?",
		"endpoint status":            "did you mean status?",
		"member ls":                  "did you mean list?",
		"member delete m":            "did you mean remove?",
		"role grant a b":             "did you mean grant-permission?",
		"transfer a":                 "did you mean kvorum leader transfer?",
		"archive b.db":               "expected one of accept, list, prune, status, verify (",
		"snapshot b.db":              `unknown command "b.db": expected one of restore, save, status (`,
		"status h:1":                 "did you mean kvorum status --endpoints h:1?",
		"hammer h:1":                 "did you mean kvorum hammer --endpoints h:1?",
		"get a --host h":             "did you mean --endpoints?",
		"defrag --all":               "unknown flag --all (",
		"serve --data d":             "did you mean --data-dir?",
		"serve --port 1":             "did you mean --listen-client-urls?",
		"help nothing":               `unknown command "nothing" (`,
		"help member ls":             "did you mean list?",
		"member restore /b":          "did you mean kvorum restore --from URL --data-dir DIR?",
		"member restore --at now":    "did you mean kvorum restore --from URL --data-dir DIR?",
		"keys history a":             "did you mean get, or kvorum history?",
		"tools hammer":               "did you mean kvorum hammer?",
		"histroy a":                  "did you mean history?",
		"ls --prefix a":              `unknown command "ls", did you mean get?`,
		"txn change.txn":             "did you mean kvorum txn --file change.txn?",
		"changes -":                  "did you mean kvorum changes --to -?",
		"restore /b dir":             "did you mean kvorum restore --from /b --data-dir dir?",
		"restore --from /b dir":      "did you mean kvorum restore --from /b --data-dir dir?",
		"member add n http://h:1":    "did you mean kvorum member add n --peer-urls http://h:1?",
		"quota set --cluster a":      "set --endpoints to its address",
		"cluster move --cluster a":   "the usage is kvorum cluster move NAME",
		"gte a":                      "did you mean get?",
		"up list":                    "did you mean status?",
		"lease timetolive 1":         "did you mean ttl?",
		"auth on":                    "did you mean enable?",
		"get a -w json":              "unknown flag -w, did you mean --output? (",
		"get a --write-out=json":     "did you mean --output?",
		"get a --command-timeout=5s": "did you mean --timeout?",
		"watch a --from 7":           "use --rev N to start at revision N",
		"get a --print-value-only":   "--print-value-only: omit it; a single value is",
		"compact 6 --physical":       "omit it, and then run kvorum defrag",
		"defrag --cluster":           "omit it; all members are defragmented",
		"txn -i":                     "unknown flag -i: omit it; ",
		"put a b --ttl 9":            "create a lease with kvorum lease grant, and pass its ID to",
		"put greeting good morning":  "did you mean kvorum put greeting 'good morning'?",
		"put greeting=hello":         "did you mean kvorum put greeting hello?",
		"user add ann --password=x": "--password is the password for --user: pass the new " +
			"password with --new-",
		"get a --endpoints=http//h:1": "expected host:port or http://host:port",
		"put greeting -1":             "for example: kvorum put ... -- -1",
		"get a --timeout 3":           `invalid value "3" for --timeout: missing unit; use for example 3s (`,
		"get a --timeout soon":        "expected a duration with a unit, such as 10s or 5m",
		"get a --limit many":          "expected an integer",
		"hammer --seed x":             "expected a non-negative integer",
		"hammer --seed 1" + zeros(20): "the number is out of range",
		"get a --prefix=perhaps":      "expected true or false",
		"get a -o yaml":               `invalid value "yaml" for --output: expected text or json`,

		"put “my key” “a b”": "“ is a typographic character: replace it with \"\n",
		"get a –prefix":      "– is a typographic character: replace it with --\n",
		"serve --name=‘a b":  "‘ is a typographic character: replace it with '\n",

		"serve --quota-backend-bytes=4GB": "expected an integer without a unit, such as 4294967296",
	} {
		r := runLine(t, "", strings.Fields(line)...)
		if r.status != exitUsage || !strings.Contains(r.errOut, want) {
			t.Errorf("%s: status %d, %q, want %q", line, r.status, r.errOut, want)
		}
	}
}

func zeros(n int) string { return strings.Repeat("0", n) }

// TestEveryCommandSupportsJSON checks that every command with a result has -o. The exceptions are
// serve, etcd, raftexample and elector, which only log; elector guard, whose result is its exit
// status; and changes, which always prints JSON.
func TestEveryCommandSupportsJSON(t *testing.T) {
	eachCommand(t, func(t *testing.T, cmd *cobra.Command) {
		if cmd.HasSubCommands() && cmd.Name() != "up" || cmd.Name() == "serve" ||
			cmd.Name() == cmdutil.EtcdName || cmd.Name() == cmdutil.RaftexampleName ||
			cmd.Name() == "guard" ||
			cmd.Name() == "changes" {
			return
		}
		if f := cmd.Flags().ShorthandLookup("o"); f == nil || f.Name != "output" {
			t.Errorf("the command has no -o flag")
		}
	})
}

func TestCanceledContextFailsCommand(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var out, errOut bytes.Buffer
	if status := run(ctx, []string{"get", "k", "--endpoints=127.0.0.1:1"}, strings.NewReader(""),
		&out, &errOut); status != exitUnavailable {
		t.Fatalf("status %d: %s%s", status, out.String(), errOut.String())
	}
}
