package config

import (
	"fmt"

	"github.com/kvorum/kvorum/internal/raft/sizing"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Results of Config.MemoryBudget that are not sizes.
const (
	MemoryBudgetAuto = 0
	MemoryBudgetOff  = -1
)

// MemoryBudget returns the value of --memory-budget: a number of bytes, MemoryBudgetAuto or
// MemoryBudgetOff.
func (c *Config) MemoryBudget() int64 {
	size, _ := parseMemoryBudget(c.Text("memory-budget")) // validated by Flag.check
	return size
}

func parseMemoryBudget(text string) (int64, error) {
	switch text {
	case "auto", "":
		return MemoryBudgetAuto, nil
	case "off", "false": // YAML 1.1 reads off as false
		return MemoryBudgetOff, nil
	}
	size, err := budget.ParseSize(text)
	if err != nil {
		return 0, fmt.Errorf("%w, or auto or off", err)
	}
	if size < sizing.MinBytes {
		return 0, fmt.Errorf("%s is too small: expected at least %s, or auto or off",
			budget.FormatSize(size), budget.FormatSize(sizing.MinBytes))
	}
	return size, nil
}

// addMemoryBudget applies a --memory-budget that is a size. The container's limit is read only when
// the member starts.
func (s *builder) addMemoryBudget() error {
	s.Server.MemoryBudgetBytes = max(s.flags.MemoryBudget(), 0)
	if err := sizing.Check(s.Server.MemoryBudgetBytes, s.Server.MaxRequestBytes); err != nil {
		return usage.Errorf("invalid --memory-budget: %w (--max-request-bytes)", err)
	}
	return nil
}
