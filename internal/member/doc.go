// Package member opens, assembles and stops a member of a Kvorum cluster. It serves no request
// itself: the APIs in internal/api call the services, which are the packages below this one.
//
// Open claims the data directory, opens the store, creates the services (services.go) and the
// background components (components.go), attaches the features (feature.go), and opens the engine
// (replica.go). The member then publishes itself and becomes ready (ready.go). Without any feature,
// it is a complete member that serves etcd's API.
//
// No package below this one imports it. Each gets the core (packages local and request), and
// declares the methods of the store that it uses. One supervisor.Supervisor runs all tasks, and
// Close stops them.
package member
