// Package ctl is the command tree of kvorumctl: the commands of kvorum that only talk to a cluster.
//
// Nothing that it imports may link the member, Pebble or the AWS SDK. A test in package repolint
// enforces that.
package ctl
