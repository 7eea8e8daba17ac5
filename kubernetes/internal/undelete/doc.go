// Package undelete brings deleted objects back through the API server, while the control plane
// runs. Decision 0053 has the alternatives.
//
//	Capture   the stored values of an object and its dependents, from just before its deletion
//	Survey    what the cluster has now
//	Plan      a pure function of both: what to create, in which form and in which order
//	Apply     creates the objects, links them to their owners, and verifies that they stay
//
// The API server gives each object a new UID. Dependents are therefore created first, as orphans,
// and linked once their owners exist. An owner's controller then finds them, and creates no
// duplicate.
//
// Until an object is complete, its managedFields name the field manager "kubectl-kvorum-undelete".
// The last write replaces them with the original ones. The cluster thus records what is left to do,
// and a second run continues an interrupted one.
package undelete
