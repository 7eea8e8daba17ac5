package servecmd

import (
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/servecmd/provision"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// NewInitCommand returns kvorum init.
func NewInitCommand() *cobra.Command {
	r := provision.Request{Settings: make(map[string]string)}
	var output terminal.OutputFlag
	var mergeConfig, checkInstall bool
	cmd := &cobra.Command{
		Use:   "init DIR [NAME=HOST...]",
		Short: "Generate certificates and configuration for a cluster",
		Long: `Write the files of a production cluster with mutual TLS and authentication to DIR, and print how to
install them. The command works offline. Keep DIR private, and back it up: it has the keys of the
two certificate authorities (CAs) and of the archive.

HOST is a DNS name or an IP address. A member serves clients on port 2379, peers on 2380 and metrics
on 2381. HOST:PORT selects the client port; peers and metrics use the next two.

Run the command again on the same DIR to add members or clients, to change a setting, or to renew
or revoke certificates. It keeps your edits of kvorum.yaml, and replaces a CA or a private key only
for --remove and --rotate-ca.

With --client and no members, --renew and --valid-for apply only to the named clients. Later
renewals do not exceed that validity.`,
		Example: `  kvorum init prod a=10.0.0.1 b=10.0.0.2 c=10.0.0.3 --archive /mnt/backup/kvorum
  kvorum init prod d=10.0.0.4
  kvorum init prod --client prometheus
  kvorum init prod --renew
  kvorum init prod --renew --client ci --valid-for 12h
  kvorum init prod --remove prometheus
  kvorum init prod --unrevoke prometheus`,
		Annotations: cmdutil.Traits(cmdutil.PathArgument),
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 || args[0] == "" || strings.Contains(filepath.Base(args[0]), "=") {
				return usage.Errorf("DIR is missing: specify a directory before the members")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if mergeConfig {
				return runMergeConfig(cmd.OutOrStdout(), cmd.ErrOrStderr(), args)
			}
			if checkInstall {
				return runCheckInstall(cmd.Context(), cmd.ErrOrStderr(), args)
			}
			r.Members, r.Now = args[1:], time.Now()
			if err := scopeRenewal(&r, cmd.Flags().Changed("valid-for")); err != nil {
				return err
			}
			result, err := provision.Apply(args[0], r)
			if err != nil {
				return err
			}
			warnOfPeerPort(cmd.ErrOrStderr(), r, result)
			for _, warning := range result.Warnings {
				fmt.Fprintln(cmd.ErrOrStderr(), "warning:", warning)
			}
			if output.JSON() {
				err = terminal.PrintJSON(cmd.OutOrStdout(), result)
			} else {
				printInitSteps(cmd.OutOrStdout(), args[0], r, result)
			}
			return cmp.Or(err, checkRevocations(result))
		},
	}
	output.Add(cmd)
	f := cmd.Flags()
	for key, help := range map[string]string{
		"archive": "`LOCATION` of an encrypted continuous backup: " +
			"a shared directory or s3://BUCKET/PREFIX",
		"witness":       "`LOCATION` of a witness for 2 or 4 members",
		"memory-budget": "`SIZE` of the memory that each member may use, such as 2GiB",
	} {
		f.Func(key, help, func(value string) error { r.Settings[key] = value; return nil })
	}
	flagcheck.MarkPath(f, "archive", "witness")
	f.StringArrayVar(&r.Clients, "client", nil, "issue a client certificate for this `USER`")
	f.StringArrayVar(&r.SANs, "san", nil,
		"add this `HOST`, such as a load balancer, to the server certificates")
	f.StringArrayVar(&r.Remove, "remove", nil,
		"delete the member or client with this `NAME` from DIR, and revoke its certificates")
	f.StringArrayVar(&r.Unrevoke, "unrevoke", nil,
		"undo the latest --remove of this `NAME`, or the revocation of this certificate file")
	addRotationFlags(f, &r)
	f.BoolVar(&r.Renew, "renew", false,
		"reissue the certificates of all members and clients, or only those of --client")
	r.ValidFor = defaultValidity
	f.Var((*cmdutil.LongDuration)(&r.ValidFor), "valid-for",
		"validity of new certificates, such as 90d or 12h")
	f.BoolVar(&mergeConfig, "merge-config", false, "for install.sh")
	_ = f.MarkHidden("merge-config")
	f.BoolVar(&checkInstall, "check-install", false, "for install.sh")
	_ = f.MarkHidden("check-install")
	return cmd
}

func printInitSteps(out io.Writer, dir string, r provision.Request, result provision.Result) {
	path := func(name string) string { return textutil.ShellWord(filepath.Join(dir, name)) }
	state := "is up to date"
	if result.IsNew {
		state = "was created for a new cluster"
	} else if r.RebuildFrom != "" {
		state = "was rebuilt"
	} else if len(result.Written) > 0 {
		state = "was updated"
	}
	fmt.Fprintf(out, "%s %s. Keep it private, and back it up.\n", path(""), state)
	printExpiry(out, dir, result)
	printRevocations(out, dir, result, replacesAllMembers(r, result))
	printWithdrawals(out, r.Unrevoke, result)
	if r.RenewClients {
		fmt.Fprintf(out, "Renewed only %s. To renew all certificates, omit --client.\n",
			strings.Join(r.Clients, ", "))
	}
	for _, name := range r.Clients {
		fmt.Fprintf(out, "\nGive the client %s these files: %s %s %s\n", name, path("ca.crt"),
			path("clients/"+name+".crt"), path("clients/"+name+".key"))
		fmt.Fprintf(out, "If it needs access to keys, create its user:\n"+
			"  kvorum user add %s --no-password\n  kvorum user grant-role %[1]s ROLE\n", name)
		fmt.Fprintln(out, "A client of the JSON gateway, such as Patroni, also needs a password: "+
			"omit --no-password.")
		fmt.Fprintln(out, "Patroni must be 4.1.1 or newer, because older releases send requests "+
			"without credentials.")
	}
	membersChanged := slices.ContainsFunc(result.Written, func(name string) bool {
		return strings.Contains(name, "/") && !strings.HasPrefix(name, "clients/")
	})
	if len(r.Clients) > 0 && len(r.Members) == 0 && !membersChanged {
		return
	}
	fmt.Fprintln(out, "\nWith the package on each machine, install or update the members:")
	options, allMoved := "", replacesAllMembers(r, result)
	if allMoved {
		options = " --no-start"
	}
	if r.RotateArchiveKey { // only --force installs archive.key
		options += " --force"
	}
	for _, m := range installOrder(r, result) {
		target := "root@" + m.Host + ":"
		if strings.Contains(m.Host, ":") {
			target = "'root@[" + m.Host + "]:'"
		}
		fmt.Fprintf(out, "  scp -r %s %s && ssh root@%s sh %s/install.sh%s\n", path(m.Name),
			target, m.Host, m.Name, options)
		if slices.Contains(r.Remove, m.Name) && !allMoved {
			fmt.Fprintf(out, "  # If %s keeps its data, add --force. Otherwise, if the cluster "+
				"still lists it, first run \"kvorum member replace\".\n", m.Name)
		}
	}
	if allMoved {
		printRestoreSteps(out, result)
	}
	printRotationSteps(out, dir, r, result)
	if r.Renew {
		fmt.Fprintf(out, "Give each client its new certificate from %s.\n", path("clients"))
	}
	fmt.Fprintf(out, "\nThen verify the cluster:\n  . %s\n  kvorum status --wait\n"+
		"  kvorum check production\n",
		textutil.ShellWord(filepath.Clean(dir)+"/admin.env"))
	for _, key := range []string{"archive", "memory-budget"} {
		if result.Settings[key] == "" {
			fmt.Fprintf(out, "\nFor production, first run this command again with --%s.\n", key)
		}
	}
}
