package admincmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/kvtext"
	"github.com/kvorum/kvorum/internal/cluster/rpcext"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/util/secret"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// newAuthCall returns a command that takes the positional arguments named in args, and makes one
// request to the Auth service. call returns the result both as text and as a value for -o json.
func newAuthCall(
	use, short, long, example string, args []string,
	call func(context.Context, *client.Client, []string) (text string, value any, err error),
) (cmd *cobra.Command) {
	c := &cmdutil.Simple{Do: func(
		_ *cmdutil.Simple, ctx context.Context, conn *client.Client, args []string,
	) (*cmdutil.Result, error) {
		text, value, err := call(ctx, conn, args)
		if err != nil {
			return nil, fmt.Errorf("%s: %w",
				strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" "), err)
		}
		return &cmdutil.Result{Object: value, Text: text}, nil
	}}
	return c.Command(use, short, long, example, args...)
}

// jsonDone is the -o json output of the commands that modify users and roles.
type jsonDone struct {
	OK bool `json:"ok"`
}

// okResult returns the output of a command that modifies users or roles, and passes err through.
func okResult(err error, format string, args ...any) (string, any, error) {
	return fmt.Sprintf(format, args...) + "\n", jsonDone{OK: true}, err
}

// quotedLines formats names one per line, quoted where necessary.
func quotedLines(names []string) string {
	var b strings.Builder
	for _, name := range names {
		b.WriteString(terminal.Quote([]byte(name)) + "\n")
	}
	return b.String()
}

// jsonAuthStatus is the output of auth status -o json.
type jsonAuthStatus struct {
	Enabled  bool   `json:"enabled"`
	Revision uint64 `json:"auth_revision"`
}

// NewAuthCommand returns "kvorum auth" and its subcommands.
func NewAuthCommand() *cobra.Command {
	return cmdutil.NewParentCommand("auth", "Enable authentication, or manage access as one file",
		`Enable or disable authentication. With authentication enabled, every client must authenticate as a
user and is limited to the permissions of that user's roles (role-based access control).

To keep users, roles and prefix quotas in version control, export and import them.`,
		"  kvorum auth enable\n  kvorum auth status\n  kvorum auth export --file access.yaml",
		newAuthExportCommand(), newAuthImportCommand(),
		newAuthCall("enable", "Enable authentication",
			`Enable authentication. The user root must exist and have the role root. Its password is required
from then on.`,
			"  kvorum auth enable", nil,
			func(ctx context.Context, c *client.Client, _ []string) (string, any, error) {
				_, err := client.AuthRequest(ctx, c, pb.AuthClient.AuthEnable,
					&pb.AuthEnableRequest{})
				return okResult(err, "Authentication is enabled")
			}),
		newAuthCall("disable", "Disable authentication",
			"Disable authentication, which gives every client full access. "+
				"Users and roles are kept.",
			"  kvorum auth disable --user root", nil,
			func(ctx context.Context, c *client.Client, _ []string) (string, any, error) {
				_, err := client.AuthRequest(ctx, c, pb.AuthClient.AuthDisable,
					&pb.AuthDisableRequest{})
				return okResult(err, "Authentication is disabled")
			}),
		newAuthCall("status", "Show whether authentication is enabled",
			`Show whether authentication is enabled, and the auth revision (the revision of users and roles).
No credentials are required.`, "  kvorum auth status", nil,
			func(ctx context.Context, c *client.Client, _ []string) (string, any, error) {
				resp, err := client.AuthRequest(ctx, c, pb.AuthClient.AuthStatus,
					&pb.AuthStatusRequest{})
				return fmt.Sprintf("Authentication enabled: %t\nRevision of users and roles: %d\n",
						resp.GetEnabled(), resp.GetAuthRevision()),
					jsonAuthStatus{resp.GetEnabled(), resp.GetAuthRevision()}, err
			}),
	)
}

// jsonUser is the output of user get -o json.
type jsonUser struct {
	Name  string   `json:"name"`
	Roles []string `json:"roles"`
}

// NewUserCommand returns "kvorum user" and its subcommands.
func NewUserCommand() *cobra.Command {
	return cmdutil.NewParentCommand("user", "Manage users",
		"Manage users. "+
			"A user has the permissions of the roles granted to it (see \"kvorum role\").",
		"  kvorum user add alice\n  kvorum user grant-role alice readers",
		newUserAddCommand(), newUserPasswdCommand(),
		newAuthCall("delete NAME", "Delete a user", "Delete a user and invalidate its tokens.",
			"  kvorum user delete alice", []string{"NAME"},
			func(ctx context.Context, c *client.Client, args []string) (string, any, error) {
				_, err := client.AuthRequest(ctx, c, pb.AuthClient.UserDelete,
					&pb.AuthUserDeleteRequest{Name: args[0]})
				return okResult(err, "User %s deleted", args[0])
			}),
		newAuthCall("get NAME", "Show the roles of a user",
			"Show the roles of a user, one per line.", "  kvorum user get alice",
			[]string{"NAME"},
			func(ctx context.Context, c *client.Client, args []string) (string, any, error) {
				resp, err := client.AuthRequest(ctx, c, pb.AuthClient.UserGet,
					&pb.AuthUserGetRequest{Name: args[0]})
				return quotedLines(resp.GetRoles()), jsonUser{
					args[0], append([]string{}, resp.GetRoles()...),
				}, err
			}),
		newAuthCall("list", "List all users", "List all users, one per line.",
			"  kvorum user list", nil,
			func(ctx context.Context, c *client.Client, _ []string) (string, any, error) {
				resp, err := client.AuthRequest(ctx, c, pb.AuthClient.UserList,
					&pb.AuthUserListRequest{})
				return quotedLines(resp.GetUsers()), append([]string{}, resp.GetUsers()...), err
			}),
		newAuthCall("grant-role USER ROLE", "Grant a role to a user", "Grant a role to a user.",
			"  kvorum user grant-role alice readers", []string{"USER", "ROLE"},
			func(ctx context.Context, c *client.Client, args []string) (string, any, error) {
				_, err := client.AuthRequest(ctx, c, pb.AuthClient.UserGrantRole,
					&pb.AuthUserGrantRoleRequest{User: args[0], Role: args[1]})
				return okResult(err, "Role %s granted to user %s", args[1], args[0])
			}),
		newAuthCall("revoke-role USER ROLE", "Revoke a role from a user",
			"Revoke a role from a user.",
			"  kvorum user revoke-role alice readers", []string{"USER", "ROLE"},
			func(ctx context.Context, c *client.Client, args []string) (string, any, error) {
				_, err := client.AuthRequest(ctx, c, pb.AuthClient.UserRevokeRole,
					&pb.AuthUserRevokeRoleRequest{Name: args[0], Role: args[1]})
				return okResult(err, "Role %s revoked from user %s", args[1], args[0])
			}),
	)
}

// newPassword returns the password to set for user: the given flag value or, if that is empty, a
// password read from the terminal or from a line of standard input.
func newPassword(cmd *cobra.Command, given, user, flag string) (string, error) {
	if given == "" {
		var err error
		if given, err = clientflags.AskPassword(cmd, "New password for "+user+": ",
			flag); err != nil {
			return "", err
		}
	}
	if _, err := secret.Of(given).Password(); err != nil {
		return "", usage.Errorf("the password %w: choose another one", err)
	}
	return given, nil
}

// promptBeforeConnect wraps cmd so that it reads the new password before it connects. Time spent
// typing then does not count toward the request timeout.
func promptBeforeConnect(cmd *cobra.Command, password *string, flag string, skip *bool) {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if !*skip {
			if *password, err = newPassword(cmd, *password, args[0], flag); err != nil {
				return err
			}
		}
		return run(cmd, args)
	}
}

func newUserAddCommand() *cobra.Command {
	var password string
	var none bool
	cmd := newAuthCall("add NAME", "Add a user",
		`Add a user. Pass the password with --new-user-password or, as in etcdctl, as NAME:PASSWORD.
Otherwise the command prompts for it or reads it from standard input.

A user without a password can authenticate only with a TLS client certificate whose common name
(CN) is the user name.`,
		"  kvorum user add alice\n  kvorum user add alice:secret\n"+
			"  kvorum user add service --no-password", []string{"NAME"},
		func(ctx context.Context, c *client.Client, args []string) (string, any, error) {
			req := &pb.AuthUserAddRequest{
				Name: args[0], Password: password,
				Options: &authpb.UserAddOptions{NoPassword: none},
			}
			_, err := client.AuthRequest(ctx, c, pb.AuthClient.UserAdd, req)
			return okResult(err, "User %s added", args[0])
		})
	cmd.Flags().StringVar(&password, "new-user-password", "",
		"password of the new user; visible to other local users in the process list")
	cmd.Flags().BoolVar(&none, "no-password", false, "create the user without a password")
	promptBeforeConnect(cmd, &password, "new-user-password", &none)
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name, given, found := strings.Cut(args[0], ":")
		switch {
		case none && password != "":
			return usage.Errorf("--no-password cannot be combined with --new-user-password: " +
				"specify only one of them")
		case !found || none || password != "":
		case name == "" || given == "":
			return usage.Errorf("invalid user %q: expected NAME or NAME:PASSWORD", args[0])
		default:
			args, password = []string{name}, given
		}
		return run(cmd, args)
	}
	return cmd
}

func newUserPasswdCommand() *cobra.Command {
	var password string
	cmd := newAuthCall("passwd NAME", "Change the password of a user",
		`Change the password of a user and invalidate the user's tokens. Without --new-password, the
command prompts for the password or reads it from standard input. It fails for a user who was added
with --no-password.`,
		"  kvorum user passwd alice", []string{"NAME"},
		func(ctx context.Context, c *client.Client, args []string) (string, any, error) {
			ctx = metadata.AppendToOutgoingContext(ctx, rpcext.RequirePasswordKey, "true")
			_, err := client.AuthRequest(ctx, c, pb.AuthClient.UserChangePassword,
				&pb.AuthUserChangePasswordRequest{Name: args[0], Password: password})
			// The error has no gRPC code of its own.
			if err != nil && strings.Contains(err.Error(), auth.ErrNoPasswordUser.Error()) {
				err = fmt.Errorf("%s was added with --no-password, and cannot get one: note "+
					"the user's roles, delete it, and add it again with a password", args[0])
			}
			return okResult(err, "Password of user %s changed", args[0])
		})
	cmd.Flags().StringVar(&password, "new-password", "",
		"new password of the user; visible to other local users in the process list")
	promptBeforeConnect(cmd, &password, "new-password", new(bool))
	return cmd
}

// NewRoleCommand returns "kvorum role" and its subcommands.
func NewRoleCommand() *cobra.Command {
	return cmdutil.NewParentCommand("role", "Manage roles and their permissions",
		`Manage roles. A role has permissions to read or write key ranges. Grant roles to users with
"kvorum user grant-role".`,
		"  kvorum role add readers\n  kvorum role grant-permission readers read users/ --prefix",
		newAuthCall("add NAME", "Add a role", "Add a role that has no permissions.",
			"  kvorum role add readers", []string{"NAME"},
			func(ctx context.Context, c *client.Client, args []string) (string, any, error) {
				_, err := client.AuthRequest(ctx, c, pb.AuthClient.RoleAdd,
					&pb.AuthRoleAddRequest{Name: args[0]})
				return okResult(err, "Role %s added", args[0])
			}),
		newAuthCall("delete NAME", "Delete a role", "Delete a role and revoke it from all users.",
			"  kvorum role delete readers", []string{"NAME"},
			func(ctx context.Context, c *client.Client, args []string) (string, any, error) {
				_, err := client.AuthRequest(ctx, c, pb.AuthClient.RoleDelete,
					&pb.AuthRoleDeleteRequest{Role: args[0]})
				return okResult(err, "Role %s deleted", args[0])
			}),
		newAuthCall("get NAME", "Show the permissions of a role",
			"Show the permissions of a role, one per line.", "  kvorum role get readers",
			[]string{"NAME"},
			func(ctx context.Context, c *client.Client, args []string) (string, any, error) {
				resp, err := client.AuthRequest(ctx, c, pb.AuthClient.RoleGet,
					&pb.AuthRoleGetRequest{Role: args[0]})
				text, value := kvtext.Permissions(resp.GetPerm())
				return text, value, err
			}),
		newAuthCall("list", "List all roles", "List all roles, one per line.",
			"  kvorum role list", nil,
			func(ctx context.Context, c *client.Client, _ []string) (string, any, error) {
				resp, err := client.AuthRequest(ctx, c, pb.AuthClient.RoleList,
					&pb.AuthRoleListRequest{})
				return quotedLines(resp.GetRoles()), append([]string{}, resp.GetRoles()...), err
			}),
		confirmAllKeys(newPermissionCommand("grant-permission ROLE read|write|readwrite KEY",
			"Grant a role permission to read or write keys",
			`Grant a role permission to read a key, write it, or both (readwrite). With --prefix, the
permission covers all keys that start with KEY. An empty KEY then selects all keys, which requires
a confirmation on a terminal, or --yes.`,
			"  kvorum role grant-permission readers read users/ --prefix\n"+
				"  kvorum role grant-permission editors readwrite users/ --prefix",
			[]string{"ROLE", "read|write|readwrite", "KEY"},
			func(
				ctx context.Context, c *client.Client, args []string, key, end []byte,
			) (string, any, error) {
				kind, ok := authpb.Permission_Type_value[strings.ToUpper(args[1])]
				if !ok {
					return "", nil, usage.Errorf(
						"invalid permission %q: expected read, write or readwrite", args[1])
				}
				_, err := client.AuthRequest(ctx, c, pb.AuthClient.RoleGrantPermission,
					&pb.AuthRoleGrantPermissionRequest{
						Name: args[0],
						Perm: &authpb.Permission{
							PermType: authpb.Permission_Type(kind), Key: key, RangeEnd: end,
						}})
				more := ""
				if len(end) == 0 {
					more = cmdutil.PrefixHint(key)
				}
				return okResult(err, "Permission granted to role %s%s", args[0], more)
			})),
		newPermissionCommand("revoke-permission ROLE KEY", "Revoke a permission from a role",
			`Revoke a role's permission for a key or key range. The range must be exactly the one that was
granted.`,
			"  kvorum role revoke-permission readers users/ --prefix", []string{"ROLE", "KEY"},
			func(
				ctx context.Context, c *client.Client, args []string, key, end []byte,
			) (string, any, error) {
				_, err := client.AuthRequest(ctx, c, pb.AuthClient.RoleRevokePermission,
					&pb.AuthRoleRevokePermissionRequest{Role: args[0], Key: key, RangeEnd: end})
				return okResult(err, "Permission revoked from role %s", args[0])
			}),
	)
}

// confirmAllKeys makes grant-permission require a confirmation for all keys. It prompts before it
// connects, as promptBeforeConnect does.
func confirmAllKeys(cmd *cobra.Command) *cobra.Command {
	yes := cmd.Flags().Bool("yes", false,
		"grant all keys without a confirmation prompt; required without a terminal")
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		isSet := func(name string) bool { return cmd.Flag(name).Value.String() == "true" }
		keys := kvtext.Range{
			Prefix: isSet("prefix"), FromKey: isSet("from-key"), Quoted: isSet("quoted"),
			End: cmd.Flag("range-end").Value.String(),
		}
		key, err := keys.Read(args[2])
		if err != nil {
			return err
		}
		start, end, err := keys.Bounds(key)
		if keys.Prefix { // for a single key, the result has a hint
			warnOfWildcard(cmd.ErrOrStderr(), string(key))
		}
		if err != nil || !kvtext.IsAllKeys(start, end) {
			return err
		}
		return cmdutil.Confirm(cmd, *yes, "This grants the role "+args[0]+" access to all keys.")
	}
	return cmd
}

// newPermissionCommand returns a command that grants or revokes a permission. Its last argument is
// the key, which the range flags can extend to a key range.
func newPermissionCommand(use, short, long, example string, names []string,
	call func(
		ctx context.Context, c *client.Client, args []string, key, end []byte,
	) (string, any, error)) *cobra.Command {
	keys := &kvtext.Range{}
	cmd := newAuthCall(use, short, long, example, names,
		func(ctx context.Context, c *client.Client, args []string) (string, any, error) {
			key, err := keys.Read(args[len(args)-1])
			if err != nil {
				return "", nil, err
			}
			start, end, err := keys.Bounds(key)
			if err != nil {
				return "", nil, err
			}
			return call(ctx, c, args, start, end)
		})
	keys.Add(cmd.Flags())
	cmdutil.With(cmd, cmdutil.EmptyArguments)
	return cmd
}
