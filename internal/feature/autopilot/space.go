package autopilot

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// diskShare is the part of a disk that the quota may take. The rest is for the Raft log, a
	// received snapshot, Pebble's compactions and kept files.
	diskShare = 4
	// memoryFactor is the quota as a multiple of the memory budget, for a member that keeps all
	// keys in memory. One without a budget counts 1/machineShare of the machine's memory.
	memoryFactor = 2
	machineShare = 4
	// MinQuotaBytes is the lowest automatic quota.
	MinQuotaBytes = 16 << 20
	// reserveBytes is the free space at which a disk counts as full.
	reserveBytes = disk.MinUnslowedBytes
	// quotaStepPercent is the smallest change of the automatic quota.
	quotaStepPercent = 10
	// compactPercent of the quota is the size from which old history is compacted.
	compactPercent = 80
	// headroomShare is the part of the space beside the current keys that a compaction frees for
	// the writes after the one that waits for it.
	headroomShare = 8
	// worthwhileShare is the part of the database from which a lack of disk space is a reason to
	// compact the history.
	worthwhileShare = 8
	// disarmPercent of the quota is the size to which the current keys must shrink before NOSPACE
	// is cleared. The alarm is raised at 100%.
	disarmPercent = 90
	// clearedPercent of the quota is the size to which the history is compacted for that.
	clearedPercent = 95
)

// Report is what a member reports about itself to autopilot on the other members.
type Report struct {
	// Damage describes missing or corrupt files, or is empty.
	Damage string `json:"damage,omitempty"`
	// DiskBytes is the free space plus the member's own files, or 0 if unknown.
	DiskBytes int64 `json:"diskBytes"`
	// FreeBytes is the free space alone.
	FreeBytes int64 `json:"freeBytes,omitempty"`
	// BudgetBytes is the memory budget and MachineBytes the machine's memory. Each may be 0.
	BudgetBytes  int64 `json:"budgetBytes"`
	MachineBytes int64 `json:"machineBytes"`
	// DiskIndex is set if the member moves keys that exceed its memory to disk.
	DiskIndex bool `json:"diskIndex,omitempty"`
	// QuotaBytes is the quota that the member enforces. It is negative if there is none.
	QuotaBytes int64 `json:"quotaBytes"`
	// AutoQuota is set if the member follows the automatic quota.
	AutoQuota bool `json:"autoQuota,omitempty"`
}

// Quota is an automatic quota and the resource that determines it.
type Quota struct {
	Bytes  int64
	Reason string
}

// QuotaFor returns the quota that the named member can hold, or zero if its resources are unknown.
func QuotaFor(name string, r Report) (q Quota) {
	lower := func(resource string, size, quota int64) {
		if quota = max(quota&^(1<<20-1), MinQuotaBytes); size > 0 &&
			(q.Bytes == 0 || quota < q.Bytes) {
			q = Quota{quota, fmt.Sprintf("member %s has %s of %s", name, terminal.Size(size),
				resource)}
		}
	}
	lower("disk space", r.DiskBytes, r.DiskBytes/diskShare)
	switch {
	case r.DiskIndex && r.DiskBytes > 0: // memory does not limit its database
	case r.BudgetBytes != 0:
		lower("memory budget", r.BudgetBytes, r.BudgetBytes*memoryFactor)
	default:
		lower("memory", r.MachineBytes, r.MachineBytes/machineShare*memoryFactor)
	}
	return q
}

// allowing raises q so that a database that already exists stays writable. QuotaFor is a cautious
// plan for growth, which a migrated or restored database may exceed although nothing is short. Such
// a database may double, as far as half of the spare disk space allows.
//
// Without spare space, the quota still leaves room to update the current keys. It might not rise
// again when the space returns, and package space rejects the writes that do not fit meanwhile.
// It also stays above the history, which the next write would otherwise discard.
//
// The result only limits a reduction of u.QuotaBytes. Otherwise, it would grow with the database.
func (q Quota) allowing(u Usage, freeBytes int64) Quota {
	growth := min(u.SizeBytes, (freeBytes-reserveBytes)/2)
	floor := max(u.liveBytes()+u.liveBytes()/2, u.SizeBytes+u.SizeBytes/headroomShare)
	if growth > 0 {
		floor = max(floor, u.SizeBytes+growth)
	}
	floor = min(floor, u.QuotaBytes)
	if q.Bytes != 0 && floor > q.Bytes {
		return Quota{floor, q.Reason + ", but the database holds " + terminal.Size(u.SizeBytes)}
	}
	return q
}

// NextQuota returns the highest quota that a quorum can hold, and whether it should replace the
// current one, which is 0 if there is none. A minority that runs out of space therefore does not
// stop the cluster's writes. A voter without an entry in limits is assumed to hold the current
// quota, and a witness holds any.
func NextQuota(
	config group.Configuration, limits map[group.MemberID]Quota, currentBytes int64,
) (next Quota, changed bool) {
	voters := slices.Concat(config.Voters, config.VotersOutgoing)
	limitOf := func(id group.MemberID) Quota {
		return cmp.Or(limits[id], Quota{Bytes: currentBytes})
	}
	slices.SortStableFunc(voters, func(a, b group.MemberID) int {
		return cmp.Compare(limitOf(b).Bytes, limitOf(a).Bytes)
	})
	holders := []group.MemberID{config.Witness, config.WitnessOutgoing}
	for _, id := range voters {
		if !slices.Contains(holders, id) {
			holders = append(holders, id)
		}
		if config.IsQuorum(holders...) {
			next = limitOf(id)
			break
		}
	}
	step := currentBytes / 100 * quotaStepPercent
	return next, next.Below(currentBytes) || next.Bytes > currentBytes+step
}

// Below reports whether q is known, and lower than quotaBytes by more than the smallest change.
func (q Quota) Below(quotaBytes int64) bool {
	return q.Bytes != 0 && q.Bytes < quotaBytes-quotaBytes/100*quotaStepPercent
}

// Usage is the logical size of a database. HistoryBytes is the part that a compaction can discard.
type Usage struct{ QuotaBytes, SizeBytes, HistoryBytes int64 }

// Compaction reports whether history should be compacted although writes still fit, and how much of
// the newest history must remain: a quarter of the space that the current keys leave free, and at
// least 1% of the quota. A compaction is due only if it could at least halve the history.
func (u Usage) Compaction() (keepBytes int64, due bool) {
	keepBytes = max((u.QuotaBytes-u.liveBytes())/4, u.QuotaBytes/100)
	return keepBytes, u.QuotaBytes > 0 && u.SizeBytes >= u.QuotaBytes/100*compactPercent &&
		u.HistoryBytes >= 2*keepBytes
}

// shortfall reports whether the database exceeds its quota and a compaction can remedy that. It
// returns how much history must be discarded, and how much should be.
//
// No age protects the history here, because a fast enough client exceeds any quota within any fixed
// time. With less than 2% of the quota as history, nearly every write would need a compaction.
func (u Usage) shortfall() (neededBytes, wantedBytes int64, ok bool) {
	onePercent := u.QuotaBytes / 100
	neededBytes = u.SizeBytes - u.QuotaBytes + 1
	if u.QuotaBytes <= 0 || neededBytes <= 0 || u.HistoryBytes < max(neededBytes, 2*onePercent) {
		return 0, 0, false
	}
	headroomBytes := max((u.QuotaBytes-u.liveBytes())/headroomShare, onePercent)
	return neededBytes, min(neededBytes+headroomBytes, u.HistoryBytes-onePercent), true
}

// onShortDisk returns the usage as if the database had reached its quota, because the disk allows
// no more. A small history is not worth discarding.
func (u Usage) onShortDisk() Usage {
	limitBytes := max(u.SizeBytes, MinQuotaBytes)
	isWorthwhile := u.HistoryBytes >= u.SizeBytes/worthwhileShare
	if isWorthwhile && (u.QuotaBytes < 0 || u.QuotaBytes > limitBytes) {
		u.QuotaBytes = limitBytes
	}
	return u
}

// HasSpace reports whether the current keys are far enough below the quota for NOSPACE to be
// cleared, or not to be raised.
func (u Usage) HasSpace() bool {
	return u.QuotaBytes < 0 || u.SizeBytes < u.QuotaBytes && u.keysFit()
}

func (u Usage) keysFit() bool { return u.liveBytes() <= u.QuotaBytes/100*disarmPercent }

func (u Usage) liveBytes() int64 { return u.SizeBytes - u.HistoryBytes }

// String describes the usage for the reason of an action.
func (u Usage) String() string {
	text := "the database holds " + terminal.Size(u.SizeBytes)
	if u.HistoryBytes > 0 {
		text += ", of which " + terminal.Size(u.HistoryBytes) + " is history"
	}
	if u.QuotaBytes < 0 {
		return text + ", and there is no quota"
	}
	return text + ", and the quota is " + terminal.Size(u.QuotaBytes)
}
