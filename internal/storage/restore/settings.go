package restore

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
)

// Settings is the state that changes without a new revision.
type Settings struct {
	Auth auth.Table
	// Catalog holds the records of the logical clusters.
	Catalog map[uint64]string
	Witness Witness
	// Autopilot is set if the cluster has run with autopilot.
	Autopilot bool
}

func settingsOf(s *store.Store, cluster uint64) Settings {
	return Settings{
		s.Auth().Table(), s.Catalog().Records, Witness{cluster, s.MemberTable().Witness},
		s.Autopilot().HasRun(),
	}
}

// reopenedAccess describes the access that restored grants, and that had been closed by the time of
// latest.
func reopenedAccess(restored, latest auth.Table) (warnings []string) {
	switch {
	case !latest.Enabled:
		return nil
	case !restored.Enabled:
		return []string{"the restore leaves out a later change that enabled authentication, so " +
			"every client has full access: choose a later point, or enable it again at once"}
	}
	for _, kind := range []struct {
		noun  string
		names []string
	}{
		{"users", changed(restored.Users, latest.Users)},
		{"roles", changed(restored.Roles, latest.Roles)},
	} {
		if len(kind.names) > 0 {
			warnings = append(warnings, fmt.Sprintf("the restore leaves out later changes or "+
				"deletions of the %s %q, so revoked access may work again: repeat those changes",
				kind.noun, kind.names))
		}
	}
	return warnings
}

// changed returns the names of the users or roles in before that after lacks, or has in another
// form.
func changed[T interface {
	proto.Message
	GetName() []byte
}](before, after []T) (names []string) {
	byName := make(map[string]T, len(after))
	for _, m := range after {
		byName[string(m.GetName())] = m
	}
	for _, m := range before {
		if name := string(m.GetName()); !proto.Equal(m, byName[name]) {
			names = append(names, name)
		}
	}
	return names
}
