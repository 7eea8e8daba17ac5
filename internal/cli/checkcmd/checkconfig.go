package checkcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/migratecmd"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/node/daemon"
	"github.com/kvorum/kvorum/internal/util/envfile"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

func newCheckConfigCommand() *cobra.Command {
	var output terminal.OutputFlag
	var envFiles []string
	cmd := &cobra.Command{
		Use:   "config [FILE] [-- FLAGS]",
		Short: "Check that a member would start with a configuration",
		Long: `Run a member's startup checks on FILE before you install it: its settings, the files that it names,
the listen addresses, a test write to the data directory, and a new connection to each peer. A peer
that is down is only noted. The exit status is 1 if a check fails.

If the member has flags, repeat them after --, and start them with "etcd" if it runs under that
name. If it has environment variables, pass them with --env-file: those of the shell are not read.

Run the command on the member's machine, as the user of the service. The member may be running.
"kvorum status --can-stop" runs these checks on the installed file, and also reads the Raft log.`,
		Example: `  kvorum check config /etc/kvorum/kvorum.yaml.new
  kvorum check config --env-file /etc/default/etcd -- etcd --data-dir /var/lib/etcd`,
		Annotations: cmdutil.Traits(cmdutil.EmptyArguments),
		Args: func(cmd *cobra.Command, args []string) error {
			files, flags := splitAtDash(cmd, args)
			if len(files) == 0 && (len(flags) > 0 || len(envFiles) > 0) {
				return nil
			}
			return cmdutil.ExactArgs("FILE")(cmd, files)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			in, err := memberInput(cmd, args)
			if err != nil {
				return err
			}
			file, err := loadEnvironmentFiles(envFiles)
			if err != nil {
				return err
			}
			in.Environment = file.Pairs
			notes, err := checkConfig(cmd.Context(), in)
			if err != nil { // without %w, because a failed check is not a usage error
				// A line that systemd ignores may be the cause.
				causes := append([]string{err.Error()}, file.Notes...)
				return cmdutil.HintedError{
					Err: fmt.Errorf("check config: %s", strings.Join(causes, "; ")),
				}
			}
			notes = append(file.Notes, notes...)
			out := cmd.OutOrStdout()
			if output.JSON() {
				return terminal.PrintJSON(out,
					map[string]any{"ok": true, "notes": append([]string{}, notes...)})
			}
			for _, note := range notes {
				fmt.Fprintln(out, "note:", note)
			}
			subject := "the configuration"
			if files, _ := splitAtDash(cmd, args); len(files) > 0 {
				subject = files[0]
			}
			_, err = fmt.Fprintln(out, subject, "passes the startup checks")
			return err
		},
	}
	output.Add(cmd)
	cmd.Flags().StringArrayVar(&envFiles, "env-file", nil,
		"file with the member's environment variables, as a systemd EnvironmentFile (repeatable)")
	flagcheck.MarkPath(cmd.Flags(), "env-file")
	return cmd
}

// splitAtDash returns the arguments before and after --.
func splitAtDash(cmd *cobra.Command, args []string) (before, after []string) {
	if at := cmd.ArgsLenAtDash(); at >= 0 {
		return args[:at], args[at:]
	}
	return args, nil
}

// memberInput returns the member's command line. It has no environment, because the variables of
// this shell, such as those of admin.env, are not the service's.
func memberInput(cmd *cobra.Command, args []string) (in config.Input, err error) {
	files, flags := splitAtDash(cmd, args)
	if len(flags) > 0 && (flags[0] == cmdutil.EtcdName || flags[0] == "serve") {
		if flags[0] == cmdutil.EtcdName {
			in.Dialect = config.Etcd
		}
		flags = flags[1:]
	}
	for _, file := range files {
		if file == "" {
			return in, usage.Errorf("FILE is empty: specify a configuration file")
		}
		flags = append(flags, "--config-file="+file)
	}
	in.Arguments = flags
	return in, nil
}

// loadEnvironmentFiles reads the member's variables. It also sets those of the AWS SDK, which reads
// only the environment of the process, so that the archive is checked as the member would reach it.
func loadEnvironmentFiles(names []string) (envfile.Environment, error) {
	file, err := migratecmd.ReadEnvironmentFiles(names)
	for _, pair := range file.Pairs {
		if variable, value, _ := strings.Cut(pair, "="); strings.HasPrefix(variable, "AWS_") {
			err = errors.Join(err, os.Setenv(variable, value))
		}
	}
	return file, err
}

func checkConfig(ctx context.Context, in config.Input) (notes []string, err error) {
	flags, err := config.Load(in)
	if err != nil {
		return nil, err
	}
	member, err := daemon.Prepare(flags)
	if err == nil {
		member.Setup.File = flags.Path
		notes, err = member.Preflight(ctx)
	}
	if os.Geteuid() == 0 {
		notes = append(notes, "root can access every file: if the service has another user, "+
			`repeat the command after "runuser -u USER --"`)
	}
	for _, n := range flags.Notices {
		if n.Warn {
			notes = append(notes, n.Text())
		}
	}
	return notes, flags.Explain(err)
}
