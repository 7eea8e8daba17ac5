// Package members serves the requests that change who is in a cluster and who leads it: etcd's
// Cluster service, replacements, the witness and leadership transfers. It authorizes and audits
// them, and package membership decides whether a change is safe.
//
// A Service has two leader-only tasks: one completes the changes that have begun, and one removes
// decommissioned members.
//
// A PreferenceAgent decides when the leader transfers leadership to a member with a higher
// --leader-priority.
//
// Priorities do not affect elections. A healthy follower with a priority sends the leader an offer
// once per election timeout, and the leader accepts after an unbroken series of offers: the
// hold-down time. The time doubles with each transfer to the same member, so a member that keeps
// failing gets leadership less and less often. A cluster without priorities sends no offers.
//
// The agent sends and receives the offers. Its PreferenceTracker decides, and has no clock.
package members
