package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"strings"
	"syscall"

	"github.com/go-logr/logr"
	"github.com/spf13/cobra"
	"k8s.io/klog/v2"

	"github.com/kvorum/kvorum/internal/util/usage"
)

const rootHelp = `Show what happened to Kubernetes objects, bring deleted ones back, and take back an apply.

The plugin reads the past from the cluster's store, and writes only through the API server. The
store is a running Kvorum or etcd, or a snapshot file of either. Its flags have the same names and
values as those of kube-apiserver.

A moment is a revision, a time such as 14:03 or 2026-12-20T14:03:07Z, or a duration before now such
as 90m or 2d. etcd records no times, so it needs a revision.

The exit status is 1 if something failed or could not be undone, or if diff found differences. It is
2 for a usage error.`

func main() {
	klog.SetLogger(logr.Discard()) // the libraries also return what they log
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	status := newSession(os.Stdin, os.Stdout, os.Stderr).run(ctx, os.Args[1:])
	stop()
	os.Exit(status)
}

func (s *session) run(ctx context.Context, args []string) (status int) {
	defer s.close()
	root := &cobra.Command{
		Use:   "kubectl-kvorum",
		Short: "Undo mistakes in a Kubernetes cluster",
		Long:  rootHelp,
		Example: `  kubectl kvorum deleted --all-namespaces
  kubectl kvorum undelete namespace shop
  kubectl kvorum revert -f shop.yaml`,
		Annotations:   map[string]string{cobra.CommandDisplayNameAnnotation: "kubectl kvorum"},
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	s.addFlags(root.PersistentFlags())
	root.AddCommand(historyCommand(s), deletedCommand(s), getCommand(s), diffCommand(s),
		undeleteCommand(s), revertCommand(s), versionCommand())
	// cobra reports a wrong command, flag or argument before it calls this.
	hasStarted := false
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		hasStarted = true
		return rejectEmptyFlags(cmd.Flags())
	}
	root.SetArgs(args)
	root.SetOut(s.out)
	root.SetErr(s.errOut)
	cmd, err := root.ExecuteContextC(ctx)
	s.progress.End()
	if err == nil {
		return 0
	}
	if !errors.Is(err, errDifferent) {
		fmt.Fprintln(s.errOut, "error:", err)
	}
	if !hasStarted || usage.Is(err) {
		fmt.Fprintf(s.errOut, "See \"%s --help\" for the usage.\n", cmd.CommandPath())
		return usage.ExitStatus
	}
	return 1
}

func versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version of the plugin",
		Args:  cobra.NoArgs,
		Run: func(cmd *cobra.Command, _ []string) {
			version, commit := "(unknown)", ""
			if info, ok := debug.ReadBuildInfo(); ok {
				// A build from a checkout has no version of its own. However, go.mod always
				// requires the main module in the version of the same release.
				for _, m := range info.Deps {
					if m.Path == "github.com/kvorum/kvorum" {
						version = strings.TrimPrefix(m.Version, "v")
					}
				}
				for _, s := range info.Settings {
					if s.Key == "vcs.revision" {
						commit = "commit " + s.Value + ", "
					}
				}
			}
			fmt.Fprintf(cmd.OutOrStdout(), "kubectl-kvorum %s (%s%s, %s/%s)\n", version, commit,
				runtime.Version(), runtime.GOOS, runtime.GOARCH)
		},
	}
}
