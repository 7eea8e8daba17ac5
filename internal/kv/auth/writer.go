package auth

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// Writer builds the next State while commands are applied. It is not safe for concurrent use.
type Writer struct {
	// FeatureLevel is the feature level as of the next command.
	FeatureLevel uint64

	state   *State
	private bool // state is a private copy that this Writer may modify
	// users and roles hold the names whose records were changed or deleted.
	users, roles    map[string]bool
	tokens          []TokenChange
	signOutsChanged bool
}

// TokenChange is an effect of an applied command on simple tokens. The first field that is set
// determines the effect.
type TokenChange struct {
	// DropAll invalidates all tokens, and DropUser the tokens of one user.
	DropAll  bool
	DropUser string
	// ExpireUser is like DropUser, but the streams that were opened with the tokens continue.
	ExpireUser string
	// Revoke is a token whose user has signed out.
	Revoke string
	// Token is a new token for User.
	Token, User string
}

// Begin returns a Writer that starts from s.
func (s *State) Begin() *Writer { return &Writer{state: s} }

// State returns the state with the changes made so far. Later calls to the Writer may modify it, so
// it must not be retained until the Writer is finished.
func (w *Writer) State() *State { return w.state }

// Changed reports whether there are records to write.
func (w *Writer) Changed() bool { return w.private }

// TokenChanges returns the effects of the applied commands on simple tokens.
func (w *Writer) TokenChanges() []TokenChange { return w.tokens }

// change returns a modifiable state and increments its auth revision.
func (w *Writer) change() *State {
	w.unshare()
	w.state.revision++
	return w.state
}

func (w *Writer) unshare() {
	if !w.private {
		s := w.state
		w.state = &State{
			enabled: s.enabled, revision: s.revision, users: maps.Clone(s.users),
			roles: maps.Clone(s.roles), signOuts: s.signOuts,
		}
		w.private, w.users, w.roles = true, make(map[string]bool), make(map[string]bool)
	}
	w.state.compiled = new(sync.Map)
}

func (w *Writer) setUser(u *authpb.User) {
	w.state.users[string(u.Name)] = u
	w.users[string(u.Name)] = true
}

func (w *Writer) setRole(r *authpb.Role) {
	w.state.roles[string(r.Name)] = r
	w.roles[string(r.Name)] = true
}

// Do executes an auth request from the Raft entry at index. done is false if req is any other kind
// of request. The response has no header. A request that fails changes nothing.
func (w *Writer) Do(
	req *pb.InternalRaftRequest, index uint64,
) (resp proto.Message, done bool, err error) {
	switch {
	case req.Authenticate != nil:
		resp, err = w.authenticate(req.Authenticate, index)
	case req.AuthEnable != nil:
		resp, err = &pb.AuthEnableResponse{}, w.enable()
	case req.AuthDisable != nil:
		w.disable()
		resp = &pb.AuthDisableResponse{}
	case req.AuthUserAdd != nil:
		resp, err = &pb.AuthUserAddResponse{}, w.userAdd(req.AuthUserAdd)
	case req.AuthUserDelete != nil:
		resp, err = &pb.AuthUserDeleteResponse{}, w.userDelete(req.AuthUserDelete.Name)
	case req.AuthUserChangePassword != nil:
		resp, err = &pb.AuthUserChangePasswordResponse{},
			w.userChangePassword(req.AuthUserChangePassword)
	case req.AuthUserGrantRole != nil:
		resp, err = &pb.AuthUserGrantRoleResponse{}, w.userGrantRole(req.AuthUserGrantRole)
	case req.AuthUserRevokeRole != nil:
		resp, err = &pb.AuthUserRevokeRoleResponse{}, w.userRevokeRole(req.AuthUserRevokeRole)
	case req.AuthRoleAdd != nil:
		resp, err = &pb.AuthRoleAddResponse{}, w.roleAdd(req.AuthRoleAdd.Name)
	case req.AuthRoleDelete != nil:
		resp, err = &pb.AuthRoleDeleteResponse{}, w.roleDelete(req.AuthRoleDelete.Role)
	case req.AuthRoleGrantPermission != nil:
		resp, err = &pb.AuthRoleGrantPermissionResponse{},
			w.roleGrantPermission(req.AuthRoleGrantPermission)
	case req.AuthRoleRevokePermission != nil:
		resp, err = &pb.AuthRoleRevokePermissionResponse{},
			w.roleRevokePermission(req.AuthRoleRevokePermission)
	default:
		return nil, false, nil
	}
	if err != nil {
		return nil, true, err
	}
	return resp, true, nil
}

// authenticate issues a simple token to a user whose password has already been verified. The token
// consists of the prefix in the request and the index of the entry.
func (w *Writer) authenticate(
	r *pb.InternalAuthenticateRequest, index uint64,
) (*pb.AuthenticateResponse, error) {
	if _, err := w.state.PasswordHash(r.Name); err != nil {
		if err == ErrNoPasswordUser {
			err = ErrFailed
		}
		return nil, err
	}
	token := fmt.Sprintf("%s.%d", r.SimpleToken, index)
	change := TokenChange{Token: token, User: r.Name}
	if _, revoked, ok := strings.Cut(r.SimpleToken, revokeMark); ok && revoked != "" {
		change = TokenChange{Revoke: revoked}
		w.signOut(revoked)
	}
	// An etcd member that issues JSON Web Tokens logs its logins without a prefix. The token would
	// be easy to guess.
	if r.SimpleToken != "" {
		w.tokens = append(w.tokens, change)
	}
	return &pb.AuthenticateResponse{Token: token}, nil
}

// revokeMark precedes the token to revoke in a RevokeRequest.
const revokeMark = "-revoke-"

// RevokeRequest returns the command that revokes a simple token of user on all members.
//
// The command is encoded as an Authenticate request, so members of releases without revocation
// apply it with the same result and the same state hash. Such members keep the token until it
// expires, and also create a new token, which no client receives or can guess.
func RevokeRequest(user, token string) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{Authenticate: &pb.InternalAuthenticateRequest{
		Name: user, SimpleToken: NewTokenPrefix() + revokeMark + token,
	}}
}

// IsRevocation reports whether r is the request of a RevokeRequest, and not a login.
func IsRevocation(r *pb.InternalAuthenticateRequest) bool {
	return strings.Contains(r.SimpleToken, revokeMark)
}

func (w *Writer) enable() error {
	if w.state.enabled {
		return nil
	}
	if w.state.users[Root] == nil {
		return ErrRootUserNotExist
	}
	if !w.state.hasRole(Root, Root) {
		return ErrRootRoleNotExist
	}
	w.unshare() // as in etcd, enabling does not increment the auth revision
	w.state.enabled = true
	return nil
}

func (w *Writer) disable() {
	if !w.state.enabled {
		return
	}
	w.change().enabled = false
	w.tokens = append(w.tokens, TokenChange{DropAll: true})
}

// decodePasswordHash returns the password hash in a request. Plaintext passwords must never be in
// the Raft log, so it rejects them.
func decodePasswordHash(password, hash string) ([]byte, error) {
	if password != "" {
		return nil, ErrInvalidManagement
	}
	b, err := base64.StdEncoding.DecodeString(hash)
	if err != nil {
		return nil, ErrNoPasswordUser
	}
	return b, nil
}

func (w *Writer) userAdd(r *pb.AuthUserAddRequest) error {
	if r.Name == "" {
		return ErrUserEmpty
	}
	if w.state.users[r.Name] != nil {
		return ErrUserAlreadyExist
	}
	u := &authpb.User{
		Name:    []byte(r.Name),
		Options: &authpb.UserAddOptions{NoPassword: r.Options.GetNoPassword()},
	}
	if !u.Options.NoPassword {
		var err error
		if u.Password, err = decodePasswordHash(r.Password, r.HashedPassword); err != nil {
			return err
		}
	}
	w.change()
	w.setUser(u)
	return nil
}

func (w *Writer) userDelete(name string) error {
	if w.state.enabled && name == Root {
		return ErrInvalidManagement
	}
	if w.state.users[name] == nil {
		return ErrUserNotFound
	}
	delete(w.change().users, name)
	w.users[name] = true
	w.tokens = append(w.tokens, TokenChange{DropUser: name})
	return nil
}

func (w *Writer) userChangePassword(r *pb.AuthUserChangePasswordRequest) error {
	old := w.state.users[r.Name]
	if old == nil {
		return ErrUserNotFound
	}
	var hash []byte
	if !old.Options.GetNoPassword() {
		var err error
		if hash, err = decodePasswordHash(r.Password, r.HashedPassword); err != nil {
			return err
		}
	}
	w.change()
	w.setUser(&authpb.User{Name: old.Name, Roles: old.Roles, Options: old.Options, Password: hash})
	change := TokenChange{DropUser: r.Name}
	if bytes.Equal(hash, old.Password) {
		change = TokenChange{ExpireUser: r.Name}
	}
	w.tokens = append(w.tokens, change)
	return nil
}

// withRoles returns a copy of u with the given roles.
func withRoles(u *authpb.User, roles []string) *authpb.User {
	return &authpb.User{Name: u.Name, Password: u.Password, Options: u.Options, Roles: roles}
}

func (w *Writer) userGrantRole(r *pb.AuthUserGrantRoleRequest) error {
	u := w.state.users[r.User]
	if u == nil {
		return ErrUserNotFound
	}
	if r.Role != Root && w.state.roles[r.Role] == nil { // the root role need not exist
		return ErrRoleNotFound
	}
	i, found := slices.BinarySearch(u.Roles, r.Role)
	if found {
		return nil
	}
	w.change()
	w.setUser(withRoles(u, slices.Insert(slices.Clone(u.Roles), i, r.Role)))
	return nil
}

func (w *Writer) userRevokeRole(r *pb.AuthUserRevokeRoleRequest) error {
	if w.state.enabled && r.Name == Root && r.Role == Root {
		return ErrInvalidManagement
	}
	u := w.state.users[r.Name]
	if u == nil {
		return ErrUserNotFound
	}
	if !slices.Contains(u.Roles, r.Role) {
		return ErrRoleNotGranted
	}
	w.change()
	w.setUser(withRoles(u, without(u.Roles, r.Role)))
	return nil
}

func without(roles []string, role string) []string {
	return slices.DeleteFunc(slices.Clone(roles), func(r string) bool { return r == role })
}

func (w *Writer) roleAdd(name string) error {
	if name == "" {
		return ErrRoleEmpty
	}
	if w.state.roles[name] != nil {
		return ErrRoleAlreadyExist
	}
	w.change()
	w.setRole(&authpb.Role{Name: []byte(name)})
	return nil
}

// roleDelete deletes a role and revokes it from all users.
func (w *Writer) roleDelete(name string) error {
	if w.state.enabled && name == Root {
		return ErrInvalidManagement
	}
	if w.state.roles[name] == nil {
		return ErrRoleNotFound
	}
	delete(w.change().roles, name)
	w.roles[name] = true
	for _, user := range w.state.Users() {
		if u := w.state.users[user]; slices.Contains(u.Roles, name) {
			w.setUser(withRoles(u, without(u.Roles, name)))
		}
	}
	return nil
}

func (w *Writer) roleGrantPermission(r *pb.AuthRoleGrantPermissionRequest) error {
	if r.Perm == nil {
		return ErrPermissionNotGiven
	}
	if !validRange(r.Perm.Key, r.Perm.RangeEnd) {
		return ErrInvalidManagement
	}
	role := w.state.roles[r.Name]
	if role == nil {
		return ErrRoleNotFound
	}
	perm := &authpb.Permission{
		PermType: r.Perm.PermType, Key: bytes.Clone(r.Perm.Key),
		RangeEnd: bytes.Clone(r.Perm.RangeEnd),
	}
	perms := slices.Clone(role.KeyPermission)
	if i := slices.IndexFunc(perms, func(p *authpb.Permission) bool {
		return sameRange(p, perm.Key, perm.RangeEnd)
	}); i >= 0 {
		perms[i] = perm
	} else {
		perms = append(perms, perm)
		slices.SortStableFunc(perms, func(a, b *authpb.Permission) int {
			return bytes.Compare(a.Key, b.Key)
		})
	}
	w.change()
	w.setRole(&authpb.Role{Name: role.Name, KeyPermission: perms})
	return nil
}

func sameRange(p *authpb.Permission, key, end []byte) bool {
	return bytes.Equal(p.Key, key) && bytes.Equal(p.RangeEnd, end)
}

func (w *Writer) roleRevokePermission(r *pb.AuthRoleRevokePermissionRequest) error {
	role := w.state.roles[r.Role]
	if role == nil {
		return ErrRoleNotFound
	}
	perms := slices.DeleteFunc(slices.Clone(role.KeyPermission), func(p *authpb.Permission) bool {
		return sameRange(p, r.Key, r.RangeEnd)
	})
	if len(perms) == len(role.KeyPermission) {
		return ErrPermissionNotGranted
	}
	w.change()
	w.setRole(&authpb.Role{Name: role.Name, KeyPermission: perms})
	return nil
}
