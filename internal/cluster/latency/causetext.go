package latency

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

// advise sets l.Advice, given the members that have not reported. A tenant cannot act on the
// machines.
func (l *Latency) advise(silent, members int, isTenant bool) {
	queues := func(s *Split) bool { return s.matters(s.Queueing) }
	kinds := l.kinds()
	switch {
	case silent > 0:
		l.Advice = fmt.Sprintf(`%d of %d members did not respond, and requests that still wait `+
			`for them are not counted: run "kvorum status".`, silent, members)
	case len(l.Causes) > 0 || !slices.ContainsFunc(kinds[:], queues):
	case isTenant:
		l.Advice = "Requests queue: check the busiest clients, or notify the operator of the " +
			"root cluster."
	default:
		l.Advice = `Requests queue, which load, a lack of CPU time or packet loss can cause: ` +
			`check the busiest clients and the machines, and run "kvorum check network".`
	}
}

// describe sets the texts of a cause. A tenant cannot act on the machines.
func (c *Cause) describe(isTenant bool) {
	took := FormatMillis(c.took)
	member, peer := quoteName(c.Member), quoteName(c.Peer)
	var detail string
	switch c.Kind {
	case SlowDisk:
		c.Summary, detail = "slow disk on "+member, "a sync of the Raft log takes "+took
		c.Remedy = fmt.Sprintf(`run "kvorum check disk" on %s; give the Raft log its own SSD `+
			"with --wal-dir", member)
	case SlowLink:
		switch {
		case c.Peer != "":
			c.Summary = fmt.Sprintf("slow link between %s and %s", member, peer)
		case c.Member != "":
			c.Summary = "slow links of " + member
		case c.unmeasuredLinks > 0:
			c.Summary = "all measured links are slow"
		default:
			c.Summary = "slow links between all members"
		}
		detail = fmt.Sprintf("a round trip takes up to %s instead of %s", took,
			FormatMillis(c.usual))
		c.Remedy = `run "kvorum check network" on ` + cmp.Or(member, "a member")
	case SlowApply:
		c.Summary, detail = "slow apply on "+member, "a batch of writes takes "+took
		c.Remedy = "split large transactions and deletes, and check the member's CPU and disk"
	case HeavyLists:
		c.Summary = "large range reads by " + describeClient(c.Client)
		detail = fmt.Sprintf("%.1f per second, %.0f%% of the load", c.perSecond, 100*c.share)
		c.Remedy = "use a limit or a watch in that client, or restrict it with --user-rate-limits"
	case ThrottledClient:
		c.Summary = "throttling of " + describeClient(c.Client)
		detail = fmt.Sprintf("a request waits %s for admission", took)
		c.Remedy = `reduce that client's load; "kvorum status" names the limit while it is reached`
	case LeaderElection:
		c.Summary, detail = "leader election", "requests wait for a new leader"
		c.Remedy = `run "kvorum status", and look for the reason in the former leader's log`
	case PausedMember:
		c.Summary = "pause of " + member
		detail = "its process did not run for at least " + took
		c.Remedy = fmt.Sprintf("check the machine of %s for swapping, CPU limits, a stopped "+
			"process or a frozen virtual machine", member)
	}
	c.Message = c.Summary + ": " + detail
	if isTenant && (c.Kind == SlowDisk || c.Kind == SlowLink || c.Kind == PausedMember) {
		c.Remedy = "notify the operator of the root cluster"
	}
}

// quoteName makes a member's name safe for a terminal. It keeps an absent name empty.
func quoteName(name string) string {
	if name == "" {
		return ""
	}
	return terminal.Quote([]byte(name))
}

func describeClient(c traffic.Identity) string {
	switch {
	case c == traffic.Identity{}:
		return "another user's client"
	case c.User == "":
		return fmt.Sprintf("client %s (%s)", c.Address, c.API)
	}
	return fmt.Sprintf("user %s at %s (%s)", terminal.Quote([]byte(c.User)), c.Address, c.API)
}

// FormatMillis formats a latency with a precision that suits its size.
func FormatMillis(ms float64) string {
	decimals := 1
	if ms >= 10 || ms == 0 {
		decimals = 0
	} else if ms < 0.05 {
		return "<0.1 ms"
	}
	return strconv.FormatFloat(ms, 'f', decimals, 64) + " ms"
}
