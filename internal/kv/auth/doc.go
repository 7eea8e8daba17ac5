// Package auth implements authentication and role-based access control (RBAC): users, roles and
// their key range permissions, the authorization of requests, passwords and tokens.
//
// # Replicated state
//
// A State is an immutable set of users and roles. It has its own auth revision, which increases
// with every change. While commands are applied, a Writer builds the next State and produces the
// records that go into the same batch as the commands' other changes. All members have the same
// State at the same index. A State also has the latest sign-outs, which do not change its revision.
//
// # Authorization
//
// command.Operation.Authorize is the single place that authorizes a request. It uses a Checker to
// check all of the request: nested transactions, both branches, compares, previous values, and the
// keys of a lease that is attached or revoked. A request without a rule is denied.
// The server calls it before proposing, so that a denied request costs no Raft entry. The state
// machine calls it again when it applies the request, because permissions may have changed in
// between (invariants R26 and R27).
//
// # Local state
//
// A Caller holds the unverified credentials of a request. SimpleTokens and JWT map a token to an
// Identity. Simple tokens are created and revoked through the Raft log, so every member knows them,
// but each member expires them independently. Passwords hashes and compares passwords with bcrypt,
// with limited concurrency and never on the apply goroutine.
//
// The package starts no goroutines. The clock is injected as a function. Randomness comes from
// crypto/rand and is never used while commands are applied.
package auth
