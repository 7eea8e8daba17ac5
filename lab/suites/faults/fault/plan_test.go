package fault

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// cycle describes one kill cycle: which members are killed and after how many writes.
type cycle struct {
	// before is the number of writes that each member acknowledges before the kill.
	before int64
	// victims are the members that are killed, in this order.
	victims []int
	// meanwhile is the number of writes each survivor acknowledges before the victims are
	// restarted. It is 0 if no majority survives.
	meanwhile int64
	// again is true if the victims are killed a second time during startup.
	again bool
	// compact is true if the history is compacted once the members are serving again.
	compact bool
}

// plan generates random cycles from a seed. Each kills one member, a majority or all members.
func plan(seed uint64, members, cycles int) []cycle {
	rng := rand.New(rand.NewPCG(seed, 0))
	out := make([]cycle, cycles)
	for i := range out {
		c := cycle{before: 20 + rng.Int64N(150), again: rng.IntN(4) == 0, compact: rng.IntN(4) == 0}
		sizes := []int{1, members/2 + 1, members}
		c.victims = rng.Perm(members)[:sizes[rng.IntN(len(sizes))]]
		if members-len(c.victims) > members/2 {
			c.meanwhile = 10 + rng.Int64N(100)
		}
		out[i] = c
	}
	return out
}

// survivors returns the members that the cycle leaves running.
func (c cycle) survivors(members int) (out []int) {
	for m := range members {
		if !slices.Contains(c.victims, m) {
			out = append(out, m)
		}
	}
	return out
}

// String describes the cycle for the progress log.
func (c cycle) String() string {
	names := make([]string, 0, len(c.victims))
	for _, v := range c.victims {
		names = append(names, fmt.Sprintf("m%d", v+1))
	}
	twice := ""
	if c.again {
		twice = " twice"
	}
	return fmt.Sprintf("kill %v%s", names, twice)
}
