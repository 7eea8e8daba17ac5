package runner

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// faultKinds lists the fault types. Each fault ends with an action that undoes it.
var faultKinds = []struct {
	name, group  string
	action, undo string
	text         string // describes the effect on the member
	leader, all  bool   // target the leader or all members instead of a random one
}{
	{name: "kill", group: process, action: "kill", undo: "start", text: "was killed"},
	{name: "stop", group: process, action: "stop", undo: "start", text: "was stopped"},
	{name: "pause", group: process, action: "pause", undo: "resume", text: "was paused"},
	{name: "freeze", group: process, action: "freeze", undo: "thaw", text: "was frozen"},
	{
		name: "leader", group: process, action: "kill", undo: "start", leader: true,
		text: "was killed while it was the leader",
	},
	{
		name: "blackout", group: process, action: "kill", undo: "start", all: true,
		text: "were killed simultaneously",
	},
	{
		name: "delay", group: networkFault, undo: "mend",
		text: "had 50 ms of network delay to its peers",
	},
	{
		name: "jitter", group: networkFault, undo: "mend",
		text: "had 0 to 100 ms of network delay to its peers",
	},
	{name: "loss", group: networkFault, undo: "mend", text: "had 10% packet loss"},
	{name: "duplicate", group: networkFault, undo: "mend", text: "received duplicate packets"},
	{name: "reorder", group: networkFault, undo: "mend", text: "received reordered packets"},
	{name: "narrow", group: networkFault, undo: "mend", text: "had links of 1 MB/s to its peers"},
	{name: "mute", group: networkFault, undo: "mend", text: "could not send to its peers"},
	{name: "deaf", group: networkFault, undo: "mend", text: "could not receive from its peers"},
	{name: "cut", group: networkFault, undo: "mend", text: "was partitioned from its peers"},
	{name: "slow-disk", group: storage, undo: "mend", text: "had 20 ms of extra disk latency"},
	{name: "stalled-disk", group: storage, undo: "mend", text: "had a stalled disk"},
	{name: "full-disk", group: storage, undo: "mend", text: "had a full disk"},
	{name: "sync-error", group: storage, undo: "mend", text: "had disk sync errors"},
	{
		name: "power", group: storage, undo: "start",
		text: "lost power and all unsynced data",
	},
	{
		name: Outage, group: storage, action: "power", undo: "start", all: true,
		text: "lost power simultaneously, and all unsynced data",
	},
}

// Fault groups. A group name selects all of its kinds.
const process, networkFault, storage = "process", "network", "disk"

// AnyFault selects all kinds.
const AnyFault = "any"

// Outage is the kind that cuts the power of all members simultaneously.
const Outage = "outage"

// FaultNames returns the names of all kinds, for help text.
func FaultNames() string {
	var names []string
	for _, k := range faultKinds {
		names = append(names, k.name)
	}
	return strings.Join(names, ", ")
}

// Plan specifies which faults to inject. The zero value injects none.
type Plan struct {
	kinds []int // indexes into kinds
	every time.Duration
	seed  uint64
}

// minInterval is the minimum interval between faults.
const minInterval = time.Second

// NewPlan returns the plan for a comma-separated list of kinds. It injects one fault per interval
// every, and each fault lasts for at most half of the interval.
func NewPlan(list string, every time.Duration, seed uint64) (Plan, error) {
	p := Plan{every: every, seed: seed}
	for text := range strings.SplitSeq(list, ",") {
		text = strings.ToLower(strings.TrimSpace(text))
		found := false
		for i, k := range faultKinds {
			if text == k.name || text == k.group || text == AnyFault {
				p.kinds, found = append(p.kinds, i), true
			}
		}
		if !found {
			return p, usage.Errorf("--faults %q: expected a comma-separated list of %s; %s, %s "+
				"or %s for a whole group; or %s", text, FaultNames(), process, networkFault,
				storage, AnyFault)
		}
	}
	if every < minInterval {
		return p, usage.Errorf("--fault-every %v: must be at least %v", every, minInterval)
	}
	return p, nil
}

// None reports whether the plan is empty.
func (p Plan) None() bool { return len(p.kinds) == 0 }

// Uses reports whether the plan includes a kind with the given FaultTarget action.
func (p Plan) Uses(act string) bool {
	return slices.ContainsFunc(p.kinds, func(i int) bool { return action(i) == act })
}

// For returns the plan without the kinds that c does not support, and one note per reason. It fails
// if no kind remains.
func (p Plan) For(c FaultTarget) (Plan, []string, error) {
	var fit []int
	var reasons []string
	without := map[string][]string{}
	for _, i := range p.kinds {
		err := c.Can(action(i))
		if err == nil {
			fit = append(fit, i)
			continue
		}
		if without[err.Error()] == nil {
			reasons = append(reasons, err.Error())
		}
		without[err.Error()] = append(without[err.Error()], faultKinds[i].name)
	}
	var notes []string
	for _, reason := range reasons {
		notes = append(notes, strings.Join(without[reason], ", ")+": "+reason)
	}
	if fit == nil && len(p.kinds) > 0 {
		return p, nil, usage.Errorf("none of the requested faults can be injected: %s",
			strings.Join(notes, "; "))
	}
	p.kinds = fit
	return p, notes, nil
}

// action returns the FaultTarget action that injects a kind.
func action(kind int) string { return cmp.Or(faultKinds[kind].action, faultKinds[kind].name) }

// Fault records an injected fault.
type Fault struct {
	Kind    string    `json:"kind"`
	Members []string  `json:"members"`
	Began   time.Time `json:"began"`
	// Ended is the time at which the members had recovered.
	Ended time.Time `json:"ended"`
	// Text describes the effect on the members.
	Text string `json:"text"`
	// Seen describes how the members reacted, for example by exiting.
	Seen string `json:"seen,omitempty"`
	// Error describes a failure to inject or revert the fault.
	Error string `json:"error,omitempty"`
}

// String describes the fault in one line.
func (f Fault) String() string {
	text := strings.Join(f.Members, ", ") + " " + f.Text
	for _, more := range []string{f.Error, f.Seen} {
		if more != "" {
			text += ": " + more
		}
	}
	return text
}

// FaultTarget is a target for fault injection.
type FaultTarget interface {
	// Members returns the member names in a stable order.
	Members() ([]string, error)
	// FaultNames maps the given endpoints to member names.
	Names(endpoints []string) map[string]string
	// Leader returns the leader's name, or "" if it is unknown.
	Leader(ctx context.Context) string
	// Can returns nil if the cluster supports an action, and the reason otherwise.
	Can(action string) error
	// Act applies an action to members and waits for it to complete. seen describes what the
	// members did on their own since the previous call.
	Act(action string, members []string) (seen string, err error)
}

// Run injects faults until ctx is canceled, and returns them.
func (p Plan) Run(ctx context.Context, c FaultTarget) (injected []Fault, err error) {
	members, err := c.Members()
	if err != nil || p.None() {
		return nil, err
	}
	random := rand.New(rand.NewPCG(p.seed, 1))
	for next := time.Now(); wait.For(ctx, time.Until(next)); next = next.Add(p.every) {
		pause, length := p.every/4+rand64(random, p.every/4), p.every/4+rand64(random, p.every/4)
		kind, who := p.kinds[random.IntN(len(p.kinds))], random.IntN(len(members))
		atLeader := random.IntN(2) == 0
		if !wait.For(ctx, pause) {
			return injected, nil
		}
		k := faultKinds[kind]
		f := Fault{Kind: k.name, Members: members[who : who+1], Began: time.Now(), Text: k.text}
		if k.all {
			f.Members = members
		}
		// Often target the leader, because its faults affect clients most.
		if k.leader || k.group != process && !k.all && atLeader {
			if leader := c.Leader(ctx); slices.Contains(members, leader) {
				f.Members = []string{leader}
			}
		}
		_, injectErr := c.Act(action(kind), f.Members)
		if injectErr == nil {
			wait.For(ctx, length)
		} else {
			f.Error = injectErr.Error()
		}
		seen, err := c.Act(k.undo, f.Members)
		f.Ended, f.Seen = time.Now(), seen
		if err != nil {
			err = fmt.Errorf("failed to recover %s: %w", strings.Join(f.Members, ", "), err)
			if injectErr != nil { // the failed injection may be the cause
				err = fmt.Errorf("%w; %v", injectErr, err)
			}
			f.Error = err.Error()
		}
		if injected = append(injected, f); err != nil {
			return injected, err
		}
	}
	return injected, nil
}

func rand64(random *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(d) + 1))
}
