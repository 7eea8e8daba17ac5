package admincmd

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/util/bounded"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

type authImportCommand struct {
	connect            clientflags.Flags
	output             terminal.OutputFlag
	dryRun, prune, yes bool
}

func newAuthImportCommand() *cobra.Command {
	c := &authImportCommand{}
	cmd := &cobra.Command{
		Use:   "import FILE",
		Short: "Apply the users, roles and prefix quotas in a file",
		Long: `Apply the users, roles and prefix quotas in FILE, or in standard input for "-".
Each gets exactly the roles, permissions or limits in the file. This requires the role root, and
also works with etcd, which has no quotas. The file is YAML or JSON, and each section is optional:

  users:
    alice: {roles: [shop]}
  roles:
    shop:
      permissions:
        - {type: readwrite, prefix: /shop/}
        - {type: read, key: /motd}
        - {type: read, key: /a, range_end: /c}    # or from_key: true
  quotas:
    - {prefix: /shop/, max_keys: 10000, max_bytes: 64MiB}

Write binary data as prefix_base64, key_base64 or range_end_base64.

Passwords are not changed. A new user can authenticate only with a TLS client certificate until you
run "kvorum user passwd". The user root must already exist. An import never deletes root, or revokes
your own role root.

The import is not atomic. It revokes before it grants, so a user's access never exceeds the old or
the new policy. If it is interrupted, run it again. To move a permission between roles without
denying any request, grant it in one import and revoke it in the next.`,
		Example: `  kvorum auth import access.yaml --dry-run
  kvorum auth import access.yaml --prune`,
		Args: cmdutil.ExactArgs("FILE"),
		RunE: c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	flags := cmd.Flags()
	flags.BoolVar(&c.dryRun, "dry-run", false, "show the changes without applying them")
	flags.BoolVar(&c.prune, "prune", false,
		"delete the users, roles and quotas that their section of the file omits, except root")
	flags.BoolVar(&c.yes, "yes", false,
		"take access away, or cover all keys, without a prompt; required without a terminal")
	return cmd
}

func (c *authImportCommand) run(cmd *cobra.Command, args []string) error {
	ctx := cmd.Context()
	file, err := procgroup.Interruptible(ctx, func() (policy, error) {
		return readPolicyFile(cmd.InOrStdin(), args[0])
	})
	if err != nil {
		return err
	}
	conn, err := c.connect.Client()
	if err != nil {
		return err
	}
	defer conn.Close()
	cluster := policyClient{conn, c.connect.Timeout, terminal.NewProgress(cmd.ErrOrStderr())}
	current, state, err := cluster.read(ctx)
	if err != nil {
		return err
	}
	steps, err := planPolicy(current, file, c.prune)
	if err == nil && state.Enabled {
		err = c.checkOperator(steps)
	}
	if err != nil {
		return err
	}
	for _, s := range steps {
		switch s.action {
		case grantPermission:
			warnOfWildcard(cmd.ErrOrStderr(), s.permission.key)
		case setQuota:
			warnOfWildcard(cmd.ErrOrStderr(), s.prefix)
		}
	}
	if file.endsInValue && len(steps) > 0 && (c.dryRun || c.yes) { // no confirmation shows it
		fmt.Fprintln(cmd.ErrOrStderr(), cutOffWarning)
	}
	if c.dryRun {
		return c.print(cmd, steps)
	}
	if warning := warningFor(steps, current, file); warning != "" {
		if err := cmdutil.Confirm(cmd, c.yes, warning); err != nil {
			return err
		}
		if err := cluster.checkUnchanged(ctx, state); err != nil {
			return err
		}
	}
	applied, err := cluster.apply(ctx, steps)
	// A repeated import would no longer list these users as new.
	for _, s := range steps[:applied] {
		if s.action == addUser {
			progname.Fprintf(cmd.ErrOrStderr(), "The new user %q needs a client certificate, or a "+
				"password from \"kvorum user passwd\".\n", s.user)
		}
	}
	if err != nil {
		return fmt.Errorf("stopped after %d of %s, at %q (the command is safe to repeat): %w",
			applied, textutil.Pluralize(len(steps), "change"), steps[applied].String(), err)
	}
	return c.print(cmd, steps)
}

// warnOfWildcard prints a warning if a key or prefix ends in "*", which matches only itself.
func warnOfWildcard(errOut io.Writer, key string) {
	if prefix, ok := strings.CutSuffix(key, "*"); ok {
		progname.Fprintf(errOut, "kvorum: warning: * is not a wildcard in %q; did you mean the "+
			"prefix %q?\n", key, prefix)
	}
}

func readPolicyFile(stdin io.Reader, name string) (p policy, err error) {
	var data []byte
	if name == "-" {
		name = "standard input"
		data, err = bounded.ReadAll(stdin, maxPolicyBytes)
	} else {
		data, err = bounded.ReadFile(name, maxPolicyBytes)
		if err != nil {
			return p, err // it names the file
		}
	}
	if err == nil {
		p, err = parsePolicy(data)
	}
	if err != nil {
		return p, fmt.Errorf("%s: %w", name, err)
	}
	return p, nil
}

// checkOperator applies checkLockout to the user of the connection: that of --user or, without
// one, the common name of the client certificate.
func (c *authImportCommand) checkOperator(steps []policyStep) error {
	config, err := c.connect.Config(c.connect.List())
	if err != nil {
		return err
	}
	if config.User != "" {
		return checkLockout(steps, config.User)
	}
	if config.TLS == nil || config.TLS.GetClientCertificate == nil {
		// A proxy has authenticated the requests, as a user that cannot be determined here.
		return errors.New("cannot check that the import keeps your access: pass --user or --cert")
	}
	certificate, err := config.TLS.GetClientCertificate(&tls.CertificateRequestInfo{})
	if err != nil {
		return err
	}
	return checkLockout(steps, certificate.Leaf.Subject.CommonName)
}

// apply sends the steps in order, and returns the number of those that have succeeded.
func (c policyClient) apply(ctx context.Context, steps []policyStep) (int, error) {
	defer c.progress.End()
	for i, s := range steps {
		c.progress.Show("%d of %d changes applied", i, len(steps))
		stepCtx, cancel := context.WithTimeout(ctx, c.timeout)
		err := s.send(stepCtx, c.conn)
		cancel()
		if err != nil {
			return i, err
		}
	}
	return len(steps), nil
}

func (s policyStep) send(ctx context.Context, conn *client.Client) (err error) {
	key, end := []byte(s.permission.key), []byte(s.permission.end)
	switch s.action {
	case addUser:
		// A user that is added without a password cannot get one later. Set a random one.
		_, err = client.AuthRequest(ctx, conn, pb.AuthClient.UserAdd, &pb.AuthUserAddRequest{
			Name: s.user, Password: rand.Text(), Options: &authpb.UserAddOptions{},
		})
	case deleteUser:
		_, err = client.AuthRequest(ctx, conn, pb.AuthClient.UserDelete,
			&pb.AuthUserDeleteRequest{Name: s.user})
	case grantRole:
		_, err = client.AuthRequest(ctx, conn, pb.AuthClient.UserGrantRole,
			&pb.AuthUserGrantRoleRequest{User: s.user, Role: s.role})
	case revokeRole:
		_, err = client.AuthRequest(ctx, conn, pb.AuthClient.UserRevokeRole,
			&pb.AuthUserRevokeRoleRequest{Name: s.user, Role: s.role})
	case addRole:
		_, err = client.AuthRequest(ctx, conn, pb.AuthClient.RoleAdd,
			&pb.AuthRoleAddRequest{Name: s.role})
	case deleteRole:
		_, err = client.AuthRequest(ctx, conn, pb.AuthClient.RoleDelete,
			&pb.AuthRoleDeleteRequest{Role: s.role})
	case grantPermission:
		p := &authpb.Permission{PermType: accessTypes[s.permission.access], Key: key, RangeEnd: end}
		_, err = client.AuthRequest(ctx, conn, pb.AuthClient.RoleGrantPermission,
			&pb.AuthRoleGrantPermissionRequest{Name: s.role, Perm: p})
	case revokePermission:
		_, err = client.AuthRequest(ctx, conn, pb.AuthClient.RoleRevokePermission,
			&pb.AuthRoleRevokePermissionRequest{Role: s.role, Key: key, RangeEnd: end})
	case setQuota:
		_, err = conn.QuotaSet(ctx, &keyspb.QuotaSetRequest{
			Prefix: []byte(s.prefix), MaxKeys: s.limits.keys, MaxBytes: s.limits.bytes,
		})
	case deleteQuota:
		_, err = conn.QuotaDelete(ctx, &keyspb.QuotaDeleteRequest{Prefix: []byte(s.prefix)})
	}
	return err
}

// jsonPolicyImport is the output of auth import -o json.
type jsonPolicyImport struct {
	DryRun  bool             `json:"dry_run"`
	Changes []jsonPolicyStep `json:"changes"`
}

type jsonPolicyStep struct {
	Action     policyAction     `json:"action"`
	User       string           `json:"user,omitempty"`
	Role       string           `json:"role,omitempty"`
	Permission *permissionEntry `json:"permission,omitempty"`
	Quota      *quotaEntry      `json:"quota,omitempty"`
}

func (c *authImportCommand) print(cmd *cobra.Command, steps []policyStep) error {
	out := cmd.OutOrStdout()
	if c.output.JSON() {
		result := jsonPolicyImport{DryRun: c.dryRun, Changes: []jsonPolicyStep{}}
		for _, s := range steps {
			change := jsonPolicyStep{Action: s.action, User: s.user, Role: s.role}
			switch s.action {
			case grantPermission, revokePermission:
				change.Permission = new(s.permission.entry())
			case setQuota, deleteQuota:
				change.Quota = new(s.limits.entry(s.prefix))
			}
			result.Changes = append(result.Changes, change)
		}
		return terminal.PrintJSON(out, result)
	}
	for _, s := range steps {
		fmt.Fprintln(out, s)
	}
	summary := "Applied " + textutil.Pluralize(len(steps), "change") + "."
	switch {
	case len(steps) == 0:
		summary = "No changes."
	case c.dryRun:
		summary = "Dry run: " + textutil.Pluralize(len(steps), "change") + "."
	}
	_, err := fmt.Fprintln(out, summary)
	return err
}
