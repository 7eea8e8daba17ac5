package admincmd

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/util/progname"
)

// policyAction is a request that changes a policy. Its text appears in JSON output.
type policyAction string

const (
	addUser          policyAction = "add-user"
	deleteUser       policyAction = "delete-user"
	grantRole        policyAction = "grant-role"
	revokeRole       policyAction = "revoke-role"
	addRole          policyAction = "add-role"
	deleteRole       policyAction = "delete-role"
	grantPermission  policyAction = "grant-permission"
	revokePermission policyAction = "revoke-permission"
	setQuota         policyAction = "set-quota"
	deleteQuota      policyAction = "delete-quota"
)

// policyStep is one request of an import. Only the fields of its action are set.
type policyStep struct {
	action     policyAction
	user, role string
	// oldAccess is what permission replaces.
	permission permission
	oldAccess  accessSet
	// oldLimits is what limits replaces.
	prefix            string
	limits, oldLimits limits
}

// policyPlanner lists the steps from the policy of a cluster to that of a file.
//
// The API changes one thing at a time. All restrictions therefore come first, which leaves a part
// of the old policy. The extensions follow, and each leaves a part of the new policy. Otherwise a
// role's new permission could reach a user who is about to lose that role, and an interruption
// would make that permanent.
type policyPlanner struct {
	cluster, file            policy
	prune                    bool
	restrictions, extensions []policyStep
}

// planPolicy gives each user, role and quota in the file exactly the file's content. With prune,
// it deletes the others in the sections that the file has.
func planPolicy(cluster, file policy, prune bool) ([]policyStep, error) {
	p := policyPlanner{cluster: cluster, file: file, prune: prune}
	if err := p.check(); err != nil {
		return nil, err
	}
	p.planRoles()
	p.planUsers()
	p.planQuotas()
	return append(p.restrictions, p.extensions...), nil
}

func (p *policyPlanner) check() error {
	if len(p.file.quotas) > 0 && p.cluster.quotas == nil {
		return errors.New("the cluster does not support quotas, which only Kvorum has; remove " +
			"the section quotas from the file")
	}
	fileRoles, fileHasRoot := p.file.users[auth.Root]
	_, clusterHasRoot := p.cluster.users[auth.Root]
	switch {
	case fileHasRoot && !slices.Contains(fileRoles, auth.Root):
		return errors.New("the user root must have the role root; add it in the file")
	case fileHasRoot && !clusterHasRoot:
		// With a random password, root could not log in after "kvorum auth enable".
		return progname.Errorf(`the user root needs a password, which the file cannot hold; run ` +
			`"kvorum user add root" first`)
	}
	for _, user := range namesIn(p.file.users) {
		for _, role := range p.file.users[user] {
			_, inFile := p.file.roles[role]
			_, inCluster := p.cluster.roles[role]
			remains := inCluster && !p.prunesRole(role)
			if role != auth.Root && !inFile && !remains {
				return fmt.Errorf("user %q has the role %q, which would not exist; correct the "+
					"name, or add it to the section roles", user, role)
			}
		}
	}
	return nil
}

func (p *policyPlanner) prunesRole(name string) bool {
	_, inFile := p.file.roles[name]
	return p.prune && p.file.roles != nil && !inFile && name != auth.Root
}

func (p *policyPlanner) restrict(s policyStep) { p.restrictions = append(p.restrictions, s) }
func (p *policyPlanner) extend(s policyStep)   { p.extensions = append(p.extensions, s) }

func (p *policyPlanner) planRoles() {
	for _, name := range namesIn(p.cluster.roles) {
		if p.prunesRole(name) {
			p.restrict(policyStep{action: deleteRole, role: name})
		}
	}
	for _, name := range namesIn(p.file.roles) {
		old, exists := p.cluster.roles[name]
		if !exists {
			p.extend(policyStep{action: addRole, role: name})
		}
		for _, keys := range rangesOf(slices.Concat(old, p.file.roles[name])) {
			p.planPermission(name, keys)
		}
	}
}

func (p *policyPlanner) planPermission(role string, keys keyRange) {
	old, wanted := accessTo(p.cluster.roles[role], keys), accessTo(p.file.roles[role], keys)
	grant := policyStep{action: grantPermission, role: role, permission: permission{keys, wanted}}
	// A grant replaces the permission for the same range. But etcd may add a second one instead if
	// another range starts at the same key.
	sameKey := 0
	for _, other := range p.cluster.roles[role] {
		if other.key == keys.key {
			sameKey++
		}
	}
	switch common := old & wanted; {
	case old == wanted:
	case common == old:
		grant.oldAccess = old
		p.extend(grant)
	case common != 0 && sameKey == 1:
		grant.oldAccess = old
		p.restrict(grant)
	default:
		revoked := permission{keys, old}
		p.restrict(policyStep{action: revokePermission, role: role, permission: revoked})
		if wanted != 0 {
			p.extend(grant)
		}
	}
}

func (p *policyPlanner) planUsers() {
	for _, name := range namesIn(p.cluster.users) {
		_, inFile := p.file.users[name]
		if p.prune && p.file.users != nil && !inFile && name != auth.Root {
			p.restrict(policyStep{action: deleteUser, user: name})
		}
	}
	for _, name := range namesIn(p.file.users) {
		old, exists := p.cluster.users[name]
		if !exists {
			p.extend(policyStep{action: addUser, user: name})
		}
		for _, role := range old {
			// Deleting a role also revokes it.
			if !slices.Contains(p.file.users[name], role) && !p.prunesRole(role) {
				p.restrict(policyStep{action: revokeRole, user: name, role: role})
			}
		}
		for _, role := range p.file.users[name] {
			if !slices.Contains(old, role) {
				p.extend(policyStep{action: grantRole, user: name, role: role})
			}
		}
	}
}

func (p *policyPlanner) planQuotas() {
	for _, prefix := range namesIn(p.file.quotas) {
		old, wanted := p.cluster.quotas[prefix], p.file.quotas[prefix]
		lower := old.lower(wanted)
		if lower != old {
			p.restrict(policyStep{action: setQuota, prefix: prefix, limits: lower, oldLimits: old})
		}
		if wanted != lower {
			p.extend(policyStep{action: setQuota, prefix: prefix, limits: wanted, oldLimits: lower})
		}
	}
	for _, prefix := range namesIn(p.cluster.quotas) {
		_, inFile := p.file.quotas[prefix]
		if p.prune && p.file.quotas != nil && !inFile {
			p.extend(policyStep{action: deleteQuota, prefix: prefix})
		}
	}
}

// lower returns the lower of each limit.
func (l limits) lower(o limits) limits {
	return limits{lowerLimit(l.keys, o.keys), lowerLimit(l.bytes, o.bytes)}
}

// lowerLimit returns the lower of two limits, where 0 means none.
func lowerLimit(a, b int64) int64 {
	if a == 0 || b == 0 {
		return a + b
	}
	return min(a, b)
}

// checkLockout rejects steps that take the role root from the user who sends them. The remaining
// steps would then be denied.
func checkLockout(steps []policyStep, operator string) error {
	for _, s := range steps {
		losesRoot := s.action == deleteUser || (s.action == revokeRole && s.role == auth.Root)
		if losesRoot && s.user == operator {
			return fmt.Errorf("the import would lock out %q, the user who runs it; list that user "+
				"with the role root in the file, or run the import as root", operator)
		}
	}
	return nil
}

func namesIn[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
