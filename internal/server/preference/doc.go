// Package preference decides when the leader transfers leadership to a member with a higher
// --leader-priority.
//
// Priorities do not affect elections. A healthy follower with a priority sends the leader an offer
// once per election timeout, and the leader accepts after an unbroken series of offers: the
// hold-down time. The time doubles with each transfer to the same member, so a member that keeps
// failing gets leadership less and less often. A cluster without priorities sends no offers.
//
// An Agent sends and receives the offers. Its Tracker decides, and has no clock.
package preference
