package undelete

import (
	"maps"
	"slices"

	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

// scope is where the dependents of some objects can be.
type scope struct {
	isEverything bool
	// containers has Namespaces and CRDs. With isClusterWide, all cluster-scoped objects are added.
	containers    map[stored.Ref]bool
	isClusterWide bool
}

func scopeOf(owners map[stored.Ref]bool) scope {
	s := scope{containers: map[stored.Ref]bool{}}
	for ref := range owners {
		switch {
		case ref.IsContainer():
			// A Namespace could own an object in another one. That is too rare to read the whole
			// cluster for.
			s.containers[ref], s.isClusterWide = true, true
		case ref.Namespace != "":
			s.containers[stored.NamespaceRef(ref.Namespace)] = true
		default:
			return scope{isEverything: true}
		}
	}
	return s
}

func (s scope) contains(ref stored.Ref) bool {
	return s.isEverything || (s.isClusterWide && ref.Namespace == "") ||
		slices.ContainsFunc(ref.Containers(), func(c stored.Ref) bool { return s.containers[c] })
}

func (s scope) equals(other scope) bool {
	return s.isEverything == other.isEverything && s.isClusterWide == other.isClusterWide &&
		maps.Equal(s.containers, other.containers)
}
