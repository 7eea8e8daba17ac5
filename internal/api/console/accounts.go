package console

const (
	accountsPath = dataPath + "users"
	// maxAccounts limits both the users and the roles in a response.
	maxAccounts = 200
)

// accounts is the response of accountsPath: the users and roles that the caller may see.
type accounts struct {
	// Enabled is set if authentication is enabled.
	Enabled bool      `json:"enabled"`
	Users   []account `json:"users"`
	Roles   []role    `json:"roles"`
	// More is set if the users or roles were truncated.
	More bool `json:"more"`
}

type account struct {
	Name  string   `json:"name"`
	Roles []string `json:"roles"`
}

type role struct {
	Name string `json:"name"`
	// Permissions use the format of the JSON gateway.
	Permissions []permission `json:"permissions"`
}

type permission struct {
	Type string `json:"permType"`
	Key  []byte `json:"key"`
	End  []byte `json:"range_end,omitempty"`
}

func (h *handler) accounts(q *query) (any, error) {
	known, err := h.member.Auth.KnownAccounts(q.r.Context())
	if err != nil {
		return nil, err
	}
	out := accounts{
		Enabled: known.Enabled, Users: []account{}, Roles: []role{},
		More: len(known.Users) > maxAccounts || len(known.Roles) > maxAccounts,
	}
	for _, u := range known.Users[:min(len(known.Users), maxAccounts)] {
		out.Users = append(out.Users, account{u.Name, append([]string{}, u.Roles...)})
	}
	for _, r := range known.Roles[:min(len(known.Roles), maxAccounts)] {
		all := []permission{}
		for _, p := range r.Permissions {
			all = append(all, permission{p.PermType.String(), p.Key, p.RangeEnd})
		}
		out.Roles = append(out.Roles, role{r.Name, all})
	}
	return out, nil
}
