package monitor

import (
	"context"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/replica/archive"
)

// Features are the optional parts of a member on which this package reports. A field is nil if the
// member lacks that part. The fields are set before the member starts.
type Features struct {
	Backup    Backup
	Autopilot Autopilot
	Witness   Witness
	Migration Migration
	// Resources returns the space of each Kubernetes resource.
	Resources func() []Resource
	// Hosted returns bootstrap.LogPosition.Clusters.
	Hosted func() map[uint64]bootstrap.ClusterPosition
}

// Backup is the continuous backup. Its methods must be safe for concurrent use, as must those of
// the interfaces below.
type Backup interface {
	// Status and View return nil while the archive is not used.
	Status() *BackupStatus
	View() *memberspb.Archive
	// Identity returns a text that is the same on members with the same archive.
	Identity() string
	// IsAhead reports whether the archive has entries that the member lacks.
	IsAhead() bool
	// Check returns an error if the member could not write the archive.
	Check(context.Context) error
}

// Autopilot replaces members and manages the quota.
type Autopilot interface {
	// View returns nil if autopilot is off and has never acted.
	View() *AutopilotView
	Counts() (actions map[command.ActionKind]uint64, blocked int)
}

// Witness is the member's access to the tie-breaking voter.
type Witness interface {
	// Status and View return nil if the cluster neither has nor requests a witness.
	Status() *witnessctl.Status
	View() *memberspb.Witness
	// Verify tests the witness's location, and VerifyRecord only its record.
	Verify() error
	VerifyRecord(context.Context) error
}

// Migration is the migration from etcd.
type Migration interface {
	// Phase returns "", and Status false, if there was none.
	Phase() string
	Status() (memberspb.Migration, bool)
}

// BackupStatus is the status of a cluster's archive.
type BackupStatus struct{ archive.Status }

// Latest returns the latest restorable point. It is the zero Mark if there is no base snapshot,
// because log segments alone cannot be restored.
func (s BackupStatus) Latest() archive.Mark {
	if s.Base.Index == 0 {
		return archive.Mark{}
	}
	return s.Archived
}

// AutopilotView is the status of autopilot.
type AutopilotView struct {
	// Enabled is set if the responding member runs with --autopilot. Autopilot is Active once the
	// cluster has reached feature level 1.
	Enabled bool `json:"enabled"`
	Active  bool `json:"active"`
	// QuotaBytes is the automatic quota, or 0 if there is none.
	QuotaBytes int64 `json:"quota_bytes"`
	// Actions lists the latest actions of all members, oldest first.
	Actions []store.JournalEntry `json:"actions"`
	Blocked []BlockedRepair      `json:"blocked"`
}

// BlockedRepair is a member that needs to be replaced, and the reason why autopilot is waiting.
type BlockedRepair struct {
	Name   string `json:"name"`
	Reason string `json:"reason"`
}

// Resource describes the space of one Kubernetes resource.
type Resource struct {
	// Name is the name that kubectl uses, and Prefix that of the resource's keys.
	Name    string `json:"name"`
	Prefix  string `json:"prefix"`
	Objects int64  `json:"objects"`
	// Bytes includes HistoryBytes, which is an estimate.
	Bytes        int64 `json:"bytes"`
	HistoryBytes int64 `json:"history_bytes"`
	// GrowthBytesPerSecond is the recent growth of the current objects. It may be negative.
	GrowthBytesPerSecond float64 `json:"growth_bytes_per_second"`
	// Rejected counts the writes that this member has rejected. Rejecting is set if the last of
	// them still does not fit.
	Rejected  uint64 `json:"rejected"`
	Rejecting bool   `json:"rejecting"`
}

// KubernetesResources returns the space of each Kubernetes resource, and the storage quota.
func (s *Sources) KubernetesResources() (all []Resource, quotaBytes int64) {
	if s.Resources != nil {
		all = s.Resources()
	}
	return all, s.Quota()
}

// AutopilotView returns nil if autopilot is off and has never acted.
func (f *Features) AutopilotView() *AutopilotView {
	if f.Autopilot == nil {
		return nil
	}
	return f.Autopilot.View()
}

// MigrationStatus returns false unless the member was migrated from etcd.
func (f *Features) MigrationStatus() (memberspb.Migration, bool) {
	if f.Migration == nil {
		return memberspb.Migration{}, false
	}
	return f.Migration.Status()
}

// HostedPositions returns the positions of the other clusters on the machine.
func (f *Features) HostedPositions() map[uint64]bootstrap.ClusterPosition {
	if f.Hosted == nil {
		return nil
	}
	return f.Hosted()
}

func (f *Features) archiveIdentity() string {
	if f.Backup == nil {
		return health.NotSet
	}
	return f.Backup.Identity()
}

func (f *Features) describe(m *health.Member) {
	if f.Backup != nil {
		m.Archive = f.Backup.View()
	}
	if f.Witness != nil {
		m.Witness = f.Witness.View()
	}
}

func (f *Features) measure(m *Measurements) {
	if f.Backup != nil {
		m.Archive = f.Backup.Status()
	}
	if f.Autopilot != nil {
		m.AutopilotActions, m.BlockedRepairs = f.Autopilot.Counts()
	}
	if f.Witness != nil {
		m.Witness = f.Witness.Status()
	}
	if f.Migration != nil {
		m.MigrationPhase = f.Migration.Phase()
	}
	if f.Resources != nil {
		m.Resources = f.Resources()
	}
}
