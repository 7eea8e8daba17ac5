package clusterlist

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

const (
	// LastReservedRecord is the highest ID of a catalog record that is not a logical cluster.
	LastReservedRecord = 1
)

// The phases of a logical cluster. Only an active one admits clients.
const (
	CreatingPhase = "creating"
	ActivePhase   = "active"
	DeletedPhase  = "deleted"
	PurgedPhase   = "purged"
)

var phases = []string{CreatingPhase, ActivePhase, DeletedPhase, PurgedPhase}

// ValidName matches the name of a logical cluster, which is safe as a file name.
var ValidName = textutil.Regexp(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// DirName names a cluster's files on each machine and in backups.
func DirName(name string, id uint64) string { return fmt.Sprintf("%s-%x", name, id) }

// Cluster is the part of a record that identifies a logical cluster.
type Cluster struct {
	ID         uint64 `json:"id,string"`
	Name       string `json:"name"`
	Phase      string `json:"phase"`
	Replaces   uint64 `json:"replaces,string"`
	ReplacedBy uint64 `json:"replacedBy,string"`
}

// Active returns the clusters of a catalog that a backup must have, sorted by name. That includes
// an in-place restore that has deleted its predecessor, but is not active yet.
func Active(records map[uint64]string) ([]Cluster, error) {
	var all []Cluster
	successors := make(map[uint64]bool)
	for id, record := range records {
		if id <= LastReservedRecord {
			continue
		}
		var c Cluster
		err := json.Unmarshal([]byte(record), &c)
		if err == nil && (c.ID == 0 || !slices.Contains(phases, c.Phase) ||
			!ValidName().MatchString(c.Name)) {
			err = errors.New("invalid ID, name or phase")
		}
		if err != nil {
			return nil, fmt.Errorf("invalid record of logical cluster %x: %w", id, err)
		}
		all = append(all, c)
		successors[c.ReplacedBy] = true
	}
	slices.SortFunc(all, func(a, b Cluster) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	return slices.DeleteFunc(all, func(c Cluster) bool {
		hasTakenOver := c.Replaces != 0 && successors[c.ID]
		return c.Phase != ActivePhase && !hasTakenOver
	}), nil
}
