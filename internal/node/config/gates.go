package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

// gate is a feature gate of etcd 3.7, or one that is proposed for 3.8.
type gate struct {
	name  string
	stage string // ALPHA or BETA
	on    bool   // the default
	// noEffect explains why Kvorum ignores the gate. It is empty if the gate has an effect.
	noEffect string
}

const (
	allAlpha = "AllAlpha"
	allBeta  = "AllBeta"
)

// gates lists the gates that --feature-gates accepts, sorted by name.
var gates = []gate{
	{allAlpha, "ALPHA", false, ""},
	{allBeta, "BETA", false, ""},
	{"CompactHashCheck", "ALPHA", false, ""},
	{"DefragmentedSnapshot", "ALPHA", false, "snapshots are never fragmented"},
	{"FastLeaseKeepAlive", "BETA", true, "keep-alives never wait for the applied index"},
	{"IndexDrivenCompaction", "ALPHA", false, "it tunes the compaction of etcd's database"},
	{"InitialCorruptCheck", "ALPHA", false, ""},
	{"LeaseCheckpoint", "ALPHA", false, "remaining lease TTLs are always checkpointed"},
	{"LeaseCheckpointPersist", "ALPHA", false, "remaining lease TTLs are always persisted"},
	{"NonBlockingDefrag", "BETA", true, "defragmentation never blocks requests"},
	{"PriorityRequest", "ALPHA", false, "Kvorum has its own fair scheduling"},
	{"RaftAsyncStorageWrites", "ALPHA", false, "the Raft log is always written asynchronously"},
	{"SetMemberLocalAddr", "ALPHA", false, ""},
	{"StopGRPCServiceOnDefrag", "ALPHA", false, "defragmentation does not block requests"},
	{"TxnModeWriteWithSharedBuffer", "BETA", true, "Kvorum has no shared read buffer"},
}

func findGate(name string) *gate {
	for i := range gates {
		if gates[i].name == name {
			return &gates[i]
		}
	}
	return nil
}

// GateNames returns one help line per gate, with its stage and default.
func GateNames() []string {
	var out []string
	for _, g := range gates {
		out = append(out, fmt.Sprintf("%s=true|false (%s - default=%t)", g.name, g.stage, g.on))
	}
	return out
}

// parseGates parses a list such as "A=true,B=false". If a gate is repeated, the last value wins.
func parseGates(text string) (map[string]bool, error) {
	given := make(map[string]bool)
	for part := range strings.SplitSeq(text, ",") {
		if part == "" {
			continue
		}
		name, value, found := strings.Cut(part, "=")
		name = strings.TrimSpace(name)
		if !found {
			return nil, fmt.Errorf("missing bool value for %s", name)
		}
		on, err := strconv.ParseBool(strings.TrimSpace(value))
		if err != nil {
			return nil, fmt.Errorf("invalid value of %s=%s: expected true or false", name,
				strings.TrimSpace(value))
		}
		if findGate(name) == nil {
			nearest, _ := textutil.Nearest(name, gateList())
			return nil, fmt.Errorf("unrecognized feature gate: %s, did you mean %s?", name, nearest)
		}
		given[name] = on
	}
	return given, nil
}

func gateList() []string {
	var names []string
	for _, g := range gates {
		names = append(names, g.name)
	}
	return names
}

// gatesOf returns the effective value of every gate. An individual gate overrides AllAlpha and
// AllBeta.
func gatesOf(text string) map[string]bool {
	given, err := parseGates(text)
	if err != nil {
		panic(fmt.Sprintf("previously validated feature gates %q are invalid: %v", text, err))
	}
	out := make(map[string]bool)
	for _, g := range gates {
		on := g.on
		if all, ok := given[map[string]string{"ALPHA": allAlpha, "BETA": allBeta}[g.stage]]; ok {
			on = all
		}
		if one, ok := given[g.name]; ok {
			on = one
		}
		out[g.name] = on
	}
	return out
}

// Gate is a feature gate and its effective value.
type Gate struct {
	Name, Stage string // Stage is ALPHA or BETA
	On          bool
}

// Gates returns all feature gates, sorted by name.
func (c *Config) Gates() []Gate {
	out := make([]Gate, 0, len(gates))
	for _, g := range gates {
		out = append(out, Gate{Name: g.name, Stage: g.stage, On: c.gates[g.name]})
	}
	return out
}

// gateNotices returns a warning for each gate that is set but has no effect.
func gateNotices(text string) []Notice {
	given, err := parseGates(text)
	if err != nil {
		return nil
	}
	var out []Notice
	for _, g := range gates {
		if _, ok := given[g.name]; ok && g.noEffect != "" {
			out = append(out, Notice{
				Warn: true, Message: "feature gate is accepted but has no effect in Kvorum",
				Attributes: []any{"gate", g.name, "reason", g.noEffect},
			})
		}
	}
	return slices.Clip(out)
}
