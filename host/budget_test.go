package host

import (
	"flag"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/replica"
)

func TestMemoryBudgetSetsLimits(t *testing.T) {
	const mib = 1 << 20
	c := Config{Limits: replica.Limits{InboxBytes: 5}}
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	c.AddFlags(flags)
	if err := flags.Parse([]string{"--memory-budget=128MiB"}); err != nil {
		t.Fatal(err)
	}
	l := c.replicaLimits()
	if err := c.validateBudget(); err != nil || l.QueuedBytes != 8*mib || l.InboxBytes != 5 ||
		l.Core.UncommittedBytes != 8*mib || c.commandBytes() != 4*mib ||
		c.memoryLimits().cacheBytes != 24*mib {
		t.Errorf("got %+v and %+v, %v", l, c.memoryLimits(), err)
	}
	c.Limits.CommandBytes = 16 * mib
	if err := c.validateBudget(); err == nil || !strings.Contains(err.Error(), "at least 512MiB") {
		t.Errorf("commands of 16 MiB: %v", err)
	}
}
