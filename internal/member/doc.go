// Package member opens, assembles and stops a member of a Kvorum cluster. It serves no request
// itself: the APIs in internal/api call the services, which are the packages below this one.
//
// Open claims the data directory, creates the services (services.go) and the optional components
// (components.go), and opens the store and the engine (replica.go, or migration.go in an etcd
// cluster). The member then publishes itself and becomes ready (ready.go).
//
// No package below this one imports it. Each gets the core (packages local and request), and
// declares the methods of the store that it uses. One supervisor.Supervisor runs all tasks, and
// Close stops them.
package member
