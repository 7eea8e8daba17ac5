package faults

import (
	"slices"

	"github.com/kvorum/kvorum/internal/hammer/runner"
)

// Kinds lists the faults that hammer can inject into a Lab.
var Kinds = slices.Concat(runner.ProcessFaults, []runner.FaultKind{
	{Name: "freeze", Group: runner.ProcessGroup, Undo: "thaw", Text: "was frozen"},
	networkKind("delay", "had 50 ms of network delay to its peers"),
	networkKind("jitter", "had 0 to 100 ms of network delay to its peers"),
	networkKind("loss", "had 10% packet loss"),
	networkKind("duplicate", "received duplicate packets"),
	networkKind("reorder", "received reordered packets"),
	networkKind("narrow", "had links of 1 MB/s to its peers"),
	networkKind("mute", "could not send to its peers"),
	networkKind("deaf", "could not receive from its peers"),
	networkKind("cut", "was partitioned from its peers"),
	diskKind("slow-disk", "had 20 ms of extra disk latency"),
	diskKind("stalled-disk", "had a stalled disk"),
	diskKind("full-disk", "had a full disk"),
	diskKind("sync-error", "had disk sync errors"),
	{Name: "power", Group: "disk", Undo: "start", Text: "lost power and all unsynced data"},
	{
		Name: "outage", Group: "disk", Action: "power", Undo: "start", All: true, MustRecover: true,
		Text: "lost power simultaneously, and all unsynced data",
	},
})

func networkKind(name, text string) runner.FaultKind {
	return runner.FaultKind{Name: name, Group: "network", Undo: "mend", Text: text}
}

func diskKind(name, text string) runner.FaultKind {
	return runner.FaultKind{Name: name, Group: "disk", Undo: "mend", Text: text}
}
