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

// FaultKind is a type of fault.
type FaultKind struct {
	// Name selects the kind in --faults, and Group selects it together with similar kinds.
	Name, Group string
	// Action and Undo are the actions of a FaultTarget that inject and revert the fault. The
	// default Action is Name.
	Action, Undo string
	// Text describes the effect on the members.
	Text string
	// Leader and All target the leader or all members, instead of a random one.
	Leader, All bool
	// MustRecover makes it a violation if no member becomes ready afterward.
	MustRecover bool
}

func (k FaultKind) action() string { return cmp.Or(k.Action, k.Name) }

// ProcessGroup is the group of the faults that affect only a member's process.
const ProcessGroup = "process"

// ProcessFaults lists the kinds that every FaultTarget supports.
var ProcessFaults = []FaultKind{
	{Name: "kill", Group: ProcessGroup, Undo: "start", Text: "was killed"},
	{Name: "stop", Group: ProcessGroup, Undo: "start", Text: "was stopped"},
	{Name: "pause", Group: ProcessGroup, Undo: "resume", Text: "was paused"},
	{
		Name: "leader", Group: ProcessGroup, Action: "kill", Undo: "start", Leader: true,
		Text: "was killed while it was the leader",
	},
	{
		Name: "blackout", Group: ProcessGroup, Action: "kill", Undo: "start", All: true,
		Text: "were killed simultaneously",
	},
}

// AnyFault selects all kinds.
const AnyFault = "any"

// faultChoices describes the values of --faults, for help text and errors.
func faultChoices(kinds []FaultKind) string {
	var names, groups []string
	for _, k := range kinds {
		names, groups = append(names, k.Name), append(groups, k.Group)
	}
	return fmt.Sprintf("%s; a whole group (%s); or %s", strings.Join(names, ", "),
		strings.Join(slices.Compact(groups), ", "), AnyFault)
}

// Plan specifies which faults to inject. The zero value injects none.
type Plan struct {
	kinds []FaultKind
	every time.Duration
	seed  uint64
}

// minInterval is the minimum interval between faults.
const minInterval = time.Second

// NewPlan returns the plan for a comma-separated list of the known kinds. It injects one fault per
// interval every, and each fault lasts for at most half of the interval.
func NewPlan(known []FaultKind, list string, every time.Duration, seed uint64) (Plan, error) {
	p := Plan{every: every, seed: seed}
	for text := range strings.SplitSeq(list, ",") {
		text = strings.ToLower(strings.TrimSpace(text))
		found := false
		for _, k := range known {
			if text == k.Name || text == k.Group || text == AnyFault {
				p.kinds, found = append(p.kinds, k), true
			}
		}
		if !found {
			return p, usage.Errorf("--faults %q: expected a comma-separated list of %s", text,
				faultChoices(known))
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
	return slices.ContainsFunc(p.kinds, func(k FaultKind) bool { return k.action() == act })
}

// For returns the plan without the kinds that c does not support, and one note per reason. It fails
// if no kind remains.
func (p Plan) For(c FaultTarget) (Plan, []string, error) {
	var fit []FaultKind
	var reasons []string
	without := map[string][]string{}
	for _, k := range p.kinds {
		err := c.Can(k.action())
		if err == nil {
			fit = append(fit, k)
			continue
		}
		if without[err.Error()] == nil {
			reasons = append(reasons, err.Error())
		}
		without[err.Error()] = append(without[err.Error()], k.Name)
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

	mustRecover bool // see FaultKind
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
	// Members returns the members' names in a stable order, and their client URLs.
	Members() (names, endpoints []string, err error)
	// Can returns nil if the cluster supports an action, and the reason otherwise.
	Can(action string) error
	// Act applies an action to members and waits for it to complete. seen describes what the
	// members did on their own since the previous call.
	Act(action string, members []string) (seen string, err error)
}

// Run injects faults until ctx is canceled, and returns them. leads reports whether the member at
// an endpoint is the leader.
func (p Plan) Run(
	ctx context.Context, c FaultTarget, leads func(endpoint string) bool,
) (injected []Fault, err error) {
	members, endpoints, err := c.Members()
	if err != nil || p.None() {
		return nil, err
	}
	random := rand.New(rand.NewPCG(p.seed, 1))
	for next := time.Now(); wait.For(ctx, time.Until(next)); next = next.Add(p.every) {
		pause, length := p.every/4+rand64(random, p.every/4), p.every/4+rand64(random, p.every/4)
		k, who := p.kinds[random.IntN(len(p.kinds))], random.IntN(len(members))
		atLeader := random.IntN(2) == 0
		if !wait.For(ctx, pause) {
			return injected, nil
		}
		f := Fault{Kind: k.Name, Members: members[who : who+1], Began: time.Now(), Text: k.Text}
		f.mustRecover = k.MustRecover
		if k.All {
			f.Members = members
		}
		// Often target the leader, because its faults affect clients most.
		if k.Leader || k.Group != ProcessGroup && !k.All && atLeader {
			if leader := slices.IndexFunc(endpoints, leads); leader >= 0 {
				f.Members = members[leader : leader+1]
			}
		}
		_, injectErr := c.Act(k.action(), f.Members)
		if injectErr == nil {
			wait.For(ctx, length)
		} else {
			f.Error = injectErr.Error()
		}
		seen, err := c.Act(k.Undo, f.Members)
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
