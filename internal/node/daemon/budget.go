package daemon

import (
	"io/fs"
	"log/slog"
	"os"
	"time"

	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/raft/sizing"
	"github.com/kvorum/kvorum/internal/util/budget"
)

// containerPercent is the part of a container's memory limit that becomes the budget. The rest is
// for the kernel, which charges socket buffers and dirty file pages to the container.
const containerPercent = 90

// limitInterval is how often the container's memory limit is read. It changes if a pod is resized
// in place, and with "docker update" or "systemctl set-property".
const limitInterval = 5 * time.Second

// MemoryBudget returns the budget that a member with these flags would have, or 0 for none.
func MemoryBudget(flags *config.Config, maxRequestBytes int) int64 {
	return newBudgetSource(flags, maxRequestBytes, slog.New(slog.DiscardHandler)).first()
}

// budgetSource derives the memory budget from --memory-budget and the container's limit. It belongs
// to one goroutine.
type budgetSource struct {
	requested       int64 // --memory-budget
	root            fs.FS // the root of the file system
	maxRequestBytes int
	log             *slog.Logger

	cgroup budget.Cgroup
	limit  int64 // the container's last known limit, or 0
}

func newBudgetSource(flags *config.Config, maxRequestBytes int, log *slog.Logger) *budgetSource {
	return &budgetSource{
		requested: flags.MemoryBudget(), root: os.DirFS("/"), maxRequestBytes: maxRequestBytes,
		log: log,
	}
}

// first reads the container's limit, and returns the memory budget, or 0 for none.
func (s *budgetSource) first() int64 {
	var err error
	s.limit, err = s.cgroup.Limit(s.root)
	if err != nil && s.requested == config.MemoryBudgetAuto {
		s.log.Warn("failed to determine the container's memory limit; running without "+
			"a memory budget", "error", err, "advice", "set --memory-budget to a size, or to off")
	}
	return s.choose()
}

// choose returns the memory budget for the last known limit, or 0 for none.
func (s *budgetSource) choose() int64 {
	requested, limit, log := s.requested, s.limit, s.log
	switch {
	case requested == config.MemoryBudgetOff, limit == 0 && requested == config.MemoryBudgetAuto:
		return 0
	case requested != config.MemoryBudgetAuto && (limit == 0 || requested <= limit):
		if machine := budget.MachineMemory(s.root); machine != 0 && requested > machine {
			log.Warn("--memory-budget exceeds the machine's memory; the member may be OOM-killed",
				"machine-memory", budget.FormatSize(machine), "advice", "lower --memory-budget")
		}
		log.Info("using a memory budget", "memory-budget", budget.FormatSize(requested))
		return requested
	}
	total := limit * containerPercent / 100
	log = log.With("container-limit", budget.FormatSize(limit))
	if requested > limit {
		log.Warn("--memory-budget exceeds the container's memory limit; ignoring it")
	}
	if err := sizing.Check(total, s.maxRequestBytes); err != nil {
		log.Warn("the container's memory limit is too low; the member may be OOM-killed",
			"error", err)
		total = max(total, sizing.MinBytes)
	}
	log.Info("using a memory budget", "memory-budget", budget.FormatSize(total))
	return total
}

// poll returns the new budget if the container's limit has changed.
func (s *budgetSource) poll() (total int64, changed bool) {
	limit, err := s.cgroup.Limit(s.root)
	// A failed read does not show that the limit is gone.
	if err != nil || limit == s.limit {
		return 0, false
	}
	s.log.Info("the container's memory limit changed", "from", formatLimit(s.limit),
		"to", formatLimit(limit))
	s.limit = limit
	return s.choose(), true
}

func formatLimit(sizeBytes int64) string {
	if sizeBytes == 0 {
		return "none"
	}
	return budget.FormatSize(sizeBytes)
}
