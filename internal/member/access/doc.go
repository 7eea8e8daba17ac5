// Package access authenticates and authorizes requests on a member. It maps a caller's credentials
// (a token, a password or a certificate) to a user, and checks the user against the replicated
// users and roles (packages auth and store).
//
// For reads, this decision is final. A write is logged with its user name and is authorized again
// when it is applied.
package access
