// Package console serves the web console at http://MEMBER:2379/console/, where users monitor and
// administer a cluster and edit its keys. It also implements the JSON API under /console/v1/ that
// the console and scripts use. README.md describes the endpoints, and authRows in
// authtable_test.go lists who may call each of them.
//
// The page itself is public; its files come from the page directory and package webui. The
// administrative actions (see handler.actions) require the root role and are rejected in read-only
// mode. Package etcdhttp applies the cross-origin checks before a request arrives here.
//
// The member that receives a request queries the other members' status at most once per interval,
// regardless of the number of clients. For reading and writing keys, the page uses the JSON gateway
// like any other client. The package holds only the latest cluster status, the latest archive
// lookup, and the unused snapshot tickets.
//
// Apart from the request goroutines, at most one viewCache.runCollection and one archiveLookup.run
// exist at a time. The first exits within a second, and the other within archiveLookupTimeout,
// unless the archive's disk hangs.
package console
