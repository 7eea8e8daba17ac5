// Package applications runs the programs that people keep etcd for, and client libraries in five
// languages, while their cluster goes through faults. It runs each of them on etcd too.
//
// The suite is three tables: applications, faults and setups. For each setup, it starts a cluster
// of Kvorum and one of etcd in network namespaces, starts all applications against both, and goes
// through the faults. Each application repeats a job, such as an SQL insert, about once a second.
// The test fails if an application on Kvorum:
//
//   - does not resume its job after a fault, or misses a later change
//   - has lost the result of an acknowledged job
//   - has an incident, such as a demoted database or a lost lock, in a fault without one on etcd
//   - fails more than one job in a fault in which it fails none on etcd. A single job can be in
//     flight at a member that is killed, on either server.
//
// The suite needs Linux and root, and runs only with -applications:
//
//	make suite NAME=test-applications                   # everything
//	make suite NAME=test-applications PROGRAMS=Patroni FAULTS=kill SETUPS=plain
//	make suite NAME=test-applications ARGS=-write-docs  # update docs/guides/applications.md
//
// install.sh installs the pinned versions into the user's cache directory. It needs micromamba and
// python3, and for the clients also npm, Maven with a JDK, and cargo. To install a program again,
// for example after a change of the Rust client, delete its directory.
//
// # Clients
//
// A client is a program in testdata. ENDPOINTS has the comma-separated URLs, and PASSWORD is that
// of the user "app", or empty. With https, its directory has ca.crt, app.crt and app.key. It keeps
// a lease alive and watches its key. For each number on its input, it writes the number to the key
// under the lease, takes and releases a lock, and waits for the watch to deliver the number. It
// then prints the number with "ok" or the error. If it loses its lease, it logs "INCIDENT".
package applications
