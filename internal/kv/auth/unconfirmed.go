package auth

import pb "go.etcd.io/etcd/api/v3/etcdserverpb"

// Unconfirmed examines the requests that follow a State in the Raft log. Any of them may have been
// applied or skipped. It is not safe for concurrent use.
type Unconfirmed struct {
	state *State
	// mayHaveRoot is true if the user root may have the role root by now.
	mayHaveRoot bool
}

// Unconfirmed returns an Unconfirmed for the requests that follow s.
func (s *State) Unconfirmed() *Unconfirmed {
	return &Unconfirmed{state: s, mayHaveRoot: s.hasRole(Root, Root)}
}

// MayChangeAccess reports whether the next request can change which callers are admitted, or what
// they may do, provided that no earlier request could.
func (u *Unconfirmed) MayChangeAccess(req *pb.InternalRaftRequest) bool {
	if !u.state.enabled {
		// Users and roles matter only once authentication is enabled, which fails without root.
		grant := req.GetAuthUserGrantRole()
		if grant.GetUser() == Root && grant.GetRole() == Root {
			u.mayHaveRoot = true
		}
		return req.GetAuthEnable() != nil && u.mayHaveRoot
	}
	// No earlier request has changed the state, so a trial on a copy has the real outcome.
	trial := u.state.Begin()
	_, done, err := trial.Do(req, 0)
	if !done || err != nil {
		return false
	}
	if login := req.GetAuthenticate(); login != nil {
		return IsRevocation(login)
	}
	return trial.Changed()
}
