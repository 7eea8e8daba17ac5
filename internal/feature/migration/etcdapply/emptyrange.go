package etcdapply

import (
	"bytes"

	"go.etcd.io/etcd/api/v3/authpb"
)

// isEmptyRange reports whether the end of a range is not above its key.
func isEmptyRange(key, end []byte) bool {
	return len(end) > 0 && !isOpenEnd(end) && bytes.Compare(end, key) <= 0
}

// coversEmptyRange is etcd's permission check for an empty range, which decides the outcome
// of a transaction that also has other operations. etcd searches a red-black tree of the
// user's permissions for one that covers the key, but skips every subtree whose root lies
// between the range's end and its key. The result thus depends on the shape of the tree.
func (c caller) coversEmptyRange(kind authpb.Permission_Type, key, end []byte) bool {
	if c.isAdmin() {
		return true
	}
	var root *permissionNode
	roles, _ := c.table.RolesOf(c.identity.User)
	for _, role := range roles {
		permissions, _ := c.table.PermissionsOf(role)
		for _, p := range permissions {
			if p.PermType == kind || p.PermType == authpb.Permission_READWRITE {
				root = root.insert(p, c.sortsBefore)
				root.red = false
			}
		}
	}
	return root.covers(key, end)
}

// sortsBefore orders permissions by key. Since 3.7, the range end breaks ties.
func (r release) sortsBefore(a, b *authpb.Permission) bool {
	if order := bytes.Compare(a.Key, b.Key); order != 0 || r.minor < 7 {
		return order < 0
	}
	return !isOpenEnd(a.RangeEnd) &&
		(isOpenEnd(b.RangeEnd) || bytes.Compare(a.RangeEnd, b.RangeEnd) < 0)
}

// isOpenEnd reports whether a range end means "all following keys".
func isOpenEnd(end []byte) bool { return bytes.Equal(end, []byte{0}) }

// permissionNode is a node of a red-black tree of permissions.
type permissionNode struct {
	*authpb.Permission
	child [2]*permissionNode
	red   bool
}

func (n *permissionNode) isRed() bool { return n != nil && n.red }

// insert adds p with the textbook's bottom-up rebalancing, and returns the subtree's root.
func (n *permissionNode) insert(
	p *authpb.Permission, less func(a, b *authpb.Permission) bool,
) *permissionNode {
	if n == nil {
		return &permissionNode{Permission: p, red: true}
	}
	side := 1
	if less(p, n.Permission) {
		side = 0
	}
	child := n.child[side].insert(p, less)
	n.child[side] = child
	if !child.red || !child.child[0].isRed() && !child.child[1].isRed() {
		return n
	}
	if uncle := n.child[1-side]; uncle.isRed() {
		n.red, child.red, uncle.red = true, false, false
		return n
	}
	if inner := child.child[1-side]; inner.isRed() {
		child.child[1-side], inner.child[side] = inner.child[side], child
		child = inner
	}
	n.child[side], child.child[1-side] = child.child[1-side], n
	n.red, child.red = true, false
	return child
}

func (n *permissionNode) covers(key, end []byte) bool {
	switch {
	case n == nil:
		return false
	case bytes.Compare(key, n.Key) < 0:
		return n.child[0].covers(key, end)
	case bytes.Equal(key, n.Key), isOpenEnd(n.RangeEnd), bytes.Compare(key, n.RangeEnd) < 0:
		return true
	}
	return bytes.Compare(n.Key, end) < 0 &&
		(n.child[0].covers(key, end) || n.child[1].covers(key, end))
}
