package logical

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/replica"
)

// A cluster is open if it has neither client names nor authentication. This file decides who may
// change that.

const forbidden = "--forbid-open-clusters requires authentication or a client name in every " +
	"logical cluster"

var errOpen = rejected(forbidden + ": specify --root-password or --client-name")

// errOpenRoot rejects a request with which any client could bypass a cluster's access control.
var errOpenRoot = status.Error(codes.PermissionDenied, "the logical cluster restricts access, but "+
	"the root does not: enable authentication in the root")

// bypass lists the protections of a tenant that a request through the root would get around:
//
//	route                      certificates, if              passwords, if
//	snapshot, maintenance      it has client names           it has authentication
//	update of client names     they admit another client     never
//	copy from the archive      its names admit another one   it predates authentication
//	restore with a password    never                         always
type bypass struct{ certificates, passwords bool }

// check allows a bypass only for an authenticated administrator of the root.
func (b bypass) check(authenticated bool) error {
	if (b.certificates || b.passwords) && !authenticated {
		return errOpenRoot
	}
	return nil
}

// directAccess returns what a snapshot or maintenance through the root bypasses.
func (in *instance) directAccess(e *Entry) bypass {
	return bypass{
		certificates: len(e.ClientNames) > 0,
		passwords:    in.server.Auth.Unconfirmed() || in.AuthEnabled(),
	}
}

// admitsMoreThan reports whether e admits a certificate that other rejects.
func (e *Entry) admitsMoreThan(other *Entry) bool {
	return len(other.ClientNames) > 0 &&
		(len(e.ClientNames) == 0 || len(without(e.ClientNames, other.ClientNames...)) > 0)
}

// isOpen reports whether the leader, or else any member, confirms that any client has full access.
func isOpen(e *Entry, machines []*machineStatus) bool {
	leader := leaderOf(e, machines)
	return len(e.ClientNames) == 0 && slices.ContainsFunc(machines, func(s *machineStatus) bool {
		return s.Clusters[e.ID].Anonymous && (leader == nil || leader == s)
	})
}

func openWarning(e *Entry) string {
	return fmt.Sprintf("anyone who can connect to port %d has full access to logical cluster %s: "+
		"enable authentication in it, or create it with --root-password or --client-name", e.Port,
		e.Name)
}

// forbidsOpenHere reports whether this machine's settings forbid open clusters.
func (m *env) forbidsOpenHere() bool {
	root := m.roster.root()
	// A root that is not running may have authentication.
	mayHaveAuth := root == nil || root.Auth.Unconfirmed() || root.Local.AuthEnabled()
	return m.cfg.ForbidOpenClusters || (mayHaveAuth && !m.cfg.AllowOpenClusters)
}

// forbidsOpen reports whether any machine that responds forbids open clusters.
func (m *env) forbidsOpen(ctx context.Context) bool {
	if m.forbidsOpenHere() {
		return true
	}
	return m.roster.root() != nil && slices.ContainsFunc(
		m.roster.survey(ctx, statusQuery{}, nil),
		func(s *machineStatus) bool { return s.ForbidsOpen })
}

// checkOpen implements access.Accounts.CheckDisable, apart from the authorization.
func (r *runner) checkOpen(ctx context.Context) error {
	if len(r.entry.Load().ClientNames) == 0 && r.forbidsOpen(ctx) {
		return rejected("authentication cannot be disabled, because " + forbidden)
	}
	return nil
}

// checkNames rejects names that cannot work on this root, or that its own clients use.
func (s *service) checkNames(ctx context.Context, e *Entry) error {
	switch {
	case len(e.ServerNames) > 0 && !s.cfg.TLS:
		return rejected("a server name requires TLS: give the members https client URLs, or " +
			"select the cluster by its port")
	case len(e.ClientNames) > 0 && !s.cfg.ClientCerts:
		return rejected("a client name requires client certificates: start the members with " +
			"--client-cert-auth, or select the cluster by its port")
	}
	var hosts []string
	for _, row := range s.root.Local.Members() {
		for _, text := range row.ClientURLs {
			if u, err := url.Parse(text); err == nil {
				hosts = append(hosts, strings.ToLower(u.Hostname()))
			}
		}
	}
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			hosts = append(hosts, strings.ToLower(info.State.ServerName))
			if name := auth.CommonNameOf(&info.State); slices.Contains(e.ClientNames, name) {
				return rejected("%q is your own certificate, which would no longer reach the "+
					"root: issue another one for the tenant", name)
			}
		}
	}
	for _, name := range e.ServerNames {
		if slices.Contains(hosts, name) {
			return rejected("%s is a name of the root: choose another server name", name)
		}
	}
	return nil
}

// checkClientNames decides on a change of the certificates that a cluster admits.
func (s *service) checkClientNames(ctx context.Context, e, next *Entry) error {
	widens := next.admitsMoreThan(e)
	err := bypass{certificates: widens}.check(s.root.Auth.IsAdmin(ctx))
	if err != nil || !widens || len(next.ClientNames) > 0 || !s.forbidsOpen(ctx) {
		return err
	}
	machines, ok := s.roster.await(ctx, e, spreadTimeout, hasLeader)
	if !ok || isOpen(next, machines) {
		return rejected(forbidden+": enable authentication in %s first", e.Name)
	}
	return nil
}

// planAccess records in the draft how the cluster is closed before it admits clients.
func (c *creation) planAccess(ctx context.Context) (err error) {
	root, e := c.root, c.draft
	resets := bypass{passwords: c.req.RootPassword != "" && c.req.Restore != nil}
	switch password := c.req.RootPassword; {
	case len(password) > maxPasswordBytes:
		return invalid("the root password is too long: use at most %d bytes", maxPasswordBytes)
	case resets.check(root.Auth.IsAdmin(ctx)) != nil:
		return rejected("a new root password would give any client of the root access to the " +
			"archived data: enable authentication in the root, or omit the password")
	case password != "":
		if err = c.roster.requireSettingsLevel("--root-password"); err == nil {
			e.RootHash, err = root.Auth.HashPassword(ctx, password)
		}
		return err
	case e.Replaces != 0 && !c.cfg.ForbidOpenClusters:
		return nil // a running cluster stays as open or as closed as it is; see Entry.keepClosed
	case len(e.ClientNames) > 0 || !c.forbidsOpen(ctx):
		return nil
	case c.req.SnapshotBytes == 0 && c.req.Restore == nil:
		return errOpen
	}
	e.MustBeClosed = true // the data may have authentication enabled
	return c.roster.requireSettingsLevel("--forbid-open-clusters")
}

// maxPasswordBytes is the limit of bcrypt.
const maxPasswordBytes = 72

// setRootPassword enables authentication in a cluster that is being created. That takes several
// writes, but no client is admitted until every member has returned from here with the result.
func (r *runner) setRootPassword(in *instance, e *Entry) error {
	leads := in.Leadership().Role == replica.Leader &&
		in.Barrier(r.ctx) == nil
	accounts := in.server.State().Auth()
	hash, _ := accounts.PasswordHash(auth.Root) // nil without such a user
	added := bytes.Equal(hash, e.RootHash)
	in.hasRootPassword.Store(added && accounts.Enabled())
	if in.hasRootPassword.Load() || !leads || r.roster.root() == nil {
		return nil
	}
	// With an outdated entry, the writes would undo a later change by the tenant.
	if why := r.catalog.confirmEntry(r.ctx, e); why != "" {
		return waiting{errors.New(why)}
	}
	writes := []*pb.InternalRaftRequest{
		{AuthDisable: new(pb.AuthDisableRequest)},
		{AuthUserDelete: &pb.AuthUserDeleteRequest{Name: auth.Root}}, // it may have no password
		{AuthUserAdd: &pb.AuthUserAddRequest{
			Name: auth.Root, HashedPassword: base64.StdEncoding.EncodeToString(e.RootHash),
		}},
		{AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root}},
		{AuthEnable: new(pb.AuthEnableRequest)},
	}
	switch {
	case added: // a retry must not undo a write whose outcome is unknown
		writes = writes[3:]
	case !slices.Contains(accounts.Users(), auth.Root):
		writes = writes[2:]
	}
	for _, req := range writes {
		if err := in.server.Requests.Propose(r.ctx, req); err != nil {
			return fmt.Errorf("failed to set the root password: %w", err)
		}
	}
	return nil
}
