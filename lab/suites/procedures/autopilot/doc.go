// Package autopilot tests --autopilot with real processes and no supervisor. The tests delete and
// corrupt members' files under load, and never send an administrative command to repair them.
//
//	go test . -v -timeout 60m -args -rounds=50 -overwrite=10m
package autopilot
