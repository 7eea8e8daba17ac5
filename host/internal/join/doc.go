// Package join finds a group for a member that has none. The member joins a group that runs at one
// of its join addresses or, if there is none, founds one with the other members that wait there. It
// runs Joiner.Run in one goroutine, which ends when the member has a group.
//
// Config.Expect forms one group from N members that have the same configuration.
//
// A member that finds exactly N members without a group, and no address that fails to respond,
// saves them as its founders and publishes them. It starts once all N publish the same founders, or
// once it finds their group running. All founders are voters from the first entry, so no write
// depends on a single disk.
//
// Fewer than 2N members cannot form two groups, because a member never saves founders with
// different names, starts in one group only, and gets a new ID when it loses its disk. A group
// without a majority of its founders cannot elect a leader. 2N empty members can form two groups if
// their join addresses resolve to disjoint sets.
package join
