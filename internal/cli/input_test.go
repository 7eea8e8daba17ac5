package cli

import (
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/program"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/usage"
)

func walkCommands(cmd *cobra.Command, visit func(*cobra.Command)) {
	visit(cmd)
	for _, sub := range cmd.Commands() {
		walkCommands(sub, visit)
	}
}

func TestEveryFlagRejectsAnEmptyValue(t *testing.T) {
	var accepted []string
	walkCommands(Kvorum.Root(), func(cmd *cobra.Command) {
		if Kvorum.RunsMember(append(strings.Fields(cmd.CommandPath())[1:], "")) {
			return
		}
		_ = cmd.InheritedFlags() // adds them to cmd.Flags
		cmd.Flags().VisitAll(func(flag *pflag.Flag) {
			err := program.CheckInput(cmd, []string{"--" + flag.Name + "="}, nil)
			if !usage.Is(err) && !flag.Hidden {
				accepted = append(accepted, cmd.Name()+" "+flag.Name)
			}
		})
	})
	accepted = slices.Compact(slices.Sorted(slices.Values(accepted)))
	want := []string{
		"delete prefix", "set prefix", "state prefix", "up archive", "up archive-key",
		"update prefix",
	}
	if !slices.Equal(accepted, want) {
		t.Errorf("flags that accept an empty value: got %q, want %q", accepted, want)
	}
}

func TestOnlyListedCommandsAcceptAnEmptyArgument(t *testing.T) {
	var accepted []string
	walkCommands(Kvorum.Root(), func(cmd *cobra.Command) {
		err := program.CheckInput(cmd, nil, []string{""})
		if err == nil && !cmdutil.Has(cmd, cmdutil.RunsMember) {
			accepted = append(accepted, strings.TrimPrefix(cmd.CommandPath(), "kvorum "))
		}
	})
	const want = "check config,del,diff,du,elect,elector,elector guard,get,history,lock," +
		"migrate check,put,raftadmin,role grant-permission,role revoke-permission," +
		"subtree export,undo,watch"
	if got := strings.Join(accepted, ","); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// This catches a constructor that forgets flagcheck.MarkPath for a flag with a common name.
func TestPathFlagsRejectAStream(t *testing.T) {
	isPath := regexp.MustCompile(`^(archive(-key)?|bundle|cacert|cert|key|kubeconfig|manifest|` +
		`rebuild-from|report|witness|(config|env|header)-file|(\w+-)?dir)$`)
	walkCommands(Kvorum.Root(), func(cmd *cobra.Command) {
		if cmdutil.Has(cmd, cmdutil.RunsMember) {
			return // package config checks its flags
		}
		cmd.LocalFlags().VisitAll(func(flag *pflag.Flag) {
			if isPath.MatchString(flag.Name) && !flag.Hidden && flagcheck.Value(flag, "-") == nil {
				t.Errorf(`%s --%s accepts "-"`, cmd.CommandPath(), flag.Name)
			}
		})
	})
}

func TestAccidentalInputIsAUsageError(t *testing.T) {
	t.Chdir(t.TempDir())
	const deleteAll = `{"success":[{"request_delete_range":{"key":"AA==","range_end":"AA=="}}]}`
	for _, c := range []struct{ line, stdin, want string }{
		{"put k v --lease EMPTY", "", "--lease is empty"},
		{"put k v --lease= --lease=7", "", "--lease is empty"},
		{"put k v --if-mod=-2", "", "invalid --if-mod"},
		{"get k --user=:secret", "", "the user name is empty"},
		{"get k", "", "KVORUM_ENDPOINTS is empty"},
		{"txn -f EMPTY", "", "--file is empty"},
		{"cluster drain EMPTY", "", "argument 1 is empty"},
		{"raftadmin EMPTY state", "", "TARGET is empty"},
		{"raftadmin a:1 remove_server EMPTY 0", "", "id is empty"},
		{"raftadmin a:1 apply_log EMPTY", "", "data is empty"},
		{"lock l EMPTY", "", "COMMAND is empty"},
		{"elect e EMPTY", "", "PROPOSAL is empty"},
		{"user add u --no-password --new-user-password=p", "", "cannot be combined"},
		{"role grant-permission r read EMPTY --prefix", "", "pass --yes"},
		{`role grant-permission r read "" --quoted --from-key`, "", "pass --yes"},
		{"quota set --prefix= --max-keys=1", "", "pass --yes"},
		{"txn", "then\ndel '' --prefix", "pass --yes"},
		{"txn", "then\ndel a --range-end ''", "--range-end is empty"},
		{"lock l --", "", "COMMAND is missing"},
		{"elect e p --", "", "COMMAND is missing"},
		{"elector --election e --", "", "COMMAND is missing"},
		{"elector guard f 1 --", "", "COMMAND is missing"},
		{"role grant-permission r read b --range-end a", "", "the range is empty"},
		{"del b --range-end a", "", "the range is empty"},
		{"txn", "mod b = 0 --range-end a", "the range is empty"},
		{`role grant-permission r read "\x00" --quoted --from-key`, "", "pass --yes"},
		{`del "\x00" --quoted --from-key`, "", "pass --yes"},
		{"txn --json", deleteAll, "pass --yes"},
		{"txn --json", `{"failure": [{"request_txn": ` + deleteAll + `}]}`, "pass --yes"},
		{"status --bundle -", "", `does not accept "-"`},
		{"init - a=10.0.0.1", "", `does not accept "-"`},
	} {
		t.Setenv("KVORUM_ENDPOINTS", "")
		args := strings.Fields(c.line)
		if i := slices.Index(args, "EMPTY"); i >= 0 {
			args[i] = ""
		}
		if strings.Contains(c.line, "--user") {
			args = append(args, "--endpoints=unix://absent")
		}
		var errOut strings.Builder
		status := Kvorum.Run(t.Context(), args, strings.NewReader(c.stdin), io.Discard, &errOut)
		if status != usage.ExitStatus || !strings.Contains(errOut.String(), c.want) {
			t.Errorf("%s: status %d: %s", c.line, status, errOut.String())
		}
	}
}

func TestChildCommandKeepsItsEmptyArguments(t *testing.T) {
	lock := program.Subcommand(Kvorum.Root(), "lock")
	line := []string{"lock", "name", "--", "program", "--ttl=", ""}
	err := errors.Join(lock.ParseFlags(line[1:]),
		program.CheckInput(lock, line, lock.Flags().Args()))
	if err != nil {
		t.Error(err)
	}
}
