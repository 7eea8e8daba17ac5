package space

import (
	"cmp"
	"fmt"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

// compactablePercent is the part of the quota that the current keys can fill under an active
// Policy. In the rest, the history may be too small to be worth a compaction.
const compactablePercent = 98

// Predict returns an error if the quota would reject a write after which the database has
// sizeBytes, including historyBytes. compacts is set if the Policy would make room for the write.
func (m *Manager) Predict(sizeBytes, historyBytes int64) (compacts bool, err error) {
	quota, liveBytes := m.Quota(), sizeBytes-historyBytes
	if quota < 0 || sizeBytes < quota {
		return false, nil
	}
	if m.Active() && liveBytes <= quota/100*compactablePercent {
		return true, nil
	}
	remedy := "raise " + cmp.Or(m.QuotaSetting, "--quota-backend-bytes")
	if liveBytes >= quota {
		remedy += ", or delete other keys"
	}
	return false, fmt.Errorf("the database would need %s, including the values that this "+
		"replaces, and the storage quota is %s: %s", terminal.Size(sizeBytes),
		terminal.Size(quota), remedy)
}

// Predict implements admission.Disk. It assumes that the values do not compress. Other members
// count only once they are short of space, because they announce nothing before.
func (d *Disk) Predict(sizeBytes int64) error {
	now := d.recentSample()
	spareBytes := now.own.FreeBytes - now.own.ReserveBytes()
	if spareBytes > 0 && d.cfg.Local != nil && d.cfg.Local.Replica() != nil {
		spareBytes += d.cfg.Local.Replica().Status().LogBytes // a short disk truncates the log
	}
	if now.quorumGrantBytes != disk.Unlimited {
		spareBytes = min(spareBytes, disk.SpareBytesOf(now.quorumGrantBytes))
	}
	if now.fullSince.IsZero() && sizeBytes <= spareBytes {
		return nil
	}
	return fmt.Errorf("the members lack the disk space for another %s: free up or add disk space",
		terminal.Size(sizeBytes))
}
