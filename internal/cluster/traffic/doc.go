// Package traffic measures what requests cost, and keeps an hour of history of the busiest
// clients, users and key prefixes of one member, and of the latency of its requests.
//
// Memory does not depend on the number of clients: each interval has three tables that keep only
// the heavy hitters, and a finished interval keeps only the top rows. The package starts no
// goroutines and performs no authorization.
package traffic
