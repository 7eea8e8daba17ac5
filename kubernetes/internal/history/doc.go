// Package history answers what happened to Kubernetes objects. It decodes what a source yields, and
// derives the author of a change from the object's managedFields, because the store sees only the
// API server.
package history
