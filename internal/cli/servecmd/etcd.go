package servecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"runtime"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/node/daemon"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/buildinfo"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Some installers remove a member, or join it again, unless member/snap/db is a regular file. k0s
// sets k0sVariable in the processes that it supervises. The others use scripts, so the image
// etcd-shell sets fileGuardVariable.
const (
	k0sVariable       = "_K0S_MANAGED"
	fileGuardVariable = "KVORUM_DB_PLACEHOLDER_FILE"
)

// proxyVariable names a real etcd, which runs "etcd grpc-proxy".
const proxyVariable = "KVORUM_GRPC_PROXY_PROGRAM"

// NewEtcdCommand returns "kvorum etcd".
func NewEtcdCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   cmdutil.EtcdName,
		Short: "Run a member as a drop-in replacement for etcd",
		Long: `Run a member with etcd's flags, defaults, environment variables and configuration file. Invoking
the binary under the name "etcd", for example through a symbolic link, has the same effect.

With --force-new-cluster, --dry-run prints the recovery plan and exits. It accepts -o json.

The exit status is 2 for an unknown flag or an invalid flag value, and 1 for any other failure.`,
		Example: `  kvorum etcd --name a --data-dir /var/lib/etcd
  kvorum etcd --config-file /etc/etcd/etcd.conf.yml
  kvorum etcd --version
  ln -s /usr/local/bin/kvorum /usr/local/bin/etcd`,
		DisableFlagParsing: true,
		Annotations:        cmdutil.Traits(cmdutil.RunsMember),
		Args:               cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			return runEtcd(cmd, args)
		},
	}
	cmd.SetUsageFunc(memberUsage(false))
	return cmd
}

func runEtcd(cmd *cobra.Command, args []string) error {
	std := streamsOf(cmd)
	if len(args) > 0 && args[0] == "gateway" {
		return runGateway(cmd.Context(), args[1:], std)
	}
	if len(args) > 0 && args[0] == "grpc-proxy" {
		if etcd := os.Getenv(proxyVariable); etcd != "" {
			err := procgroup.Exec(etcd, append([]string{cmdutil.EtcdName}, args...), os.Environ())
			return fmt.Errorf("failed to run %s=%s: %w", proxyVariable, etcd, err)
		}
		return usage.Errorf("Kvorum does not include etcd grpc-proxy: " +
			"run etcd's own grpc-proxy, which works with Kvorum members")
	}
	if slices.Contains(args, dryRunArgument) {
		return printForcedPlan(cmd, config.Etcd, args)
	}
	flags, err := config.LoadFlags(config.Etcd, args)
	switch {
	case errors.Is(err, config.ErrUsage):
		return usage.Errorf("%w (%s --help lists all flags)", err, etcdCommand())
	case err != nil:
		return logFatal(std.ErrOut, "failed to verify flags", err)
	case flags.Bool("help"):
		return cmd.Help()
	case flags.Bool("version"):
		return printEtcdVersion(std.Out)
	}
	member, err := config.NodeConfig(flags)
	if err != nil {
		return logFatal(std.ErrOut, "failed to verify flags", flags.Explain(err))
	}
	if os.Getenv(k0sVariable) == "yes" || os.Getenv(fileGuardVariable) == "true" {
		if err := datadir.UseFileGuard(vfs.Default, member.Server.DataDir); err != nil {
			return logFatal(std.ErrOut, "failed to prepare the data directory", err)
		}
	}
	if err := runMember(cmd, flags, member); err != nil {
		return logFatal(std.ErrOut, "member stopped with an error", err)
	}
	return nil
}

// etcdCommand returns the command as the user invoked it: "etcd" or "kvorum etcd".
func etcdCommand() string {
	if cmdutil.InvokedAs(os.Args[0]) == cmdutil.EtcdName {
		return cmdutil.EtcdName
	}
	return "kvorum " + cmdutil.EtcdName
}

// logFatal logs a fatal error in etcd's format and returns an error that results in exit status 1.
func logFatal(out io.Writer, message string, err error) error {
	daemon.JSONLogger(out, slog.LevelInfo).Log(context.Background(), daemon.LevelFatal, message,
		"error", textutil.OneLine(err.Error()))
	return cmdutil.ReportedError{}
}

// printEtcdVersion prints the supported etcd API version in the format of etcd --version.
func printEtcdVersion(out io.Writer) error {
	commit := buildinfo.Read().Commit
	if len(commit) > 9 {
		commit = commit[:9]
	}
	commit = cmp.Or(commit, "Not provided (use ./build instead of go build)")
	_, err := fmt.Fprintf(out, "etcd Version: %s\nGit SHA: %s\nGo Version: %s\nGo OS/Arch: %s/%s\n",
		local.APIVersion, commit, runtime.Version(), runtime.GOOS, runtime.GOARCH)
	return err
}

// runGateway implements "etcd gateway start".
func runGateway(ctx context.Context, args []string, std daemon.Streams) error {
	flags := pflag.NewFlagSet("gateway", pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	endpoints := flags.StringSlice("endpoints", []string{"127.0.0.1:2379"},
		"comma-separated client addresses of the members")
	listen := flags.String("listen-addr", "127.0.0.1:23790",
		"address to listen on for client connections")
	retry := flags.Duration("retry-delay", time.Minute,
		"how long an unreachable member is used only as a last resort")
	srv := flags.String("discovery-srv", "", "not supported; use --endpoints")
	flags.String("discovery-srv-name", "", "ignored; etcd uses it only with --discovery-srv")
	flags.String("trusted-ca-file", "", "ignored; etcd uses it only with --discovery-srv")
	flags.Bool("insecure-discovery", false, "ignored; etcd uses it only with --discovery-srv")
	err := flags.Parse(args)
	if errors.Is(err, pflag.ErrHelp) {
		fmt.Fprintf(std.Out,
			"Forward TCP connections to the members of a cluster, round-robin.\n\n"+
				"Usage:\n"+
				"  etcd gateway start [flags]\n\n"+
				"Flags:\n"+
				"%s", flags.FlagUsages())
		return nil
	}
	if err != nil {
		return usage.Errorf("etcd gateway: %w", err)
	}
	if flags.NArg() != 1 || flags.Arg(0) != "start" {
		return usage.Errorf("etcd gateway: expected the subcommand start, for example: " +
			"etcd gateway start --endpoints=10.0.0.1:2379")
	}
	if *srv != "" {
		return usage.Errorf("etcd gateway: --discovery-srv is not supported: list the members' " +
			"client addresses with --endpoints")
	}
	log := daemon.JSONLogger(std.ErrOut, slog.LevelInfo)
	g, err := newProxy(*endpoints, *retry, log)
	if err != nil {
		return usage.Errorf("etcd gateway --endpoints: %w", err)
	}
	l, err := net.Listen("tcp", *listen)
	if err != nil {
		return fmt.Errorf("failed to listen for clients: %w", err)
	}
	log.Info("ready to proxy client requests", "address", l.Addr().String(),
		"endpoints", *endpoints)
	return g.Serve(ctx, l)
}
