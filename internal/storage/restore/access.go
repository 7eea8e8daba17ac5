package restore

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// A restore takes the keys back in time, but not the access to them: the result has the latest
// users and roles that the source or the job's evidence has a record of.

// keepAccess gives the loaded database the latest known users and roles. With j.ReviveAccess, it
// only warns of the access that the database reopens.
func (j *Job) keepAccess(l *Loaded, evidence []laterAuth) error {
	restored := l.Store.Auth().Table()
	evidence, unproven := l.ancestry().classify(evidence, l.Store.Revision())
	if !restored.Enabled && !l.Outside.Auth.Enabled {
		// A backup from before the first password can prove no relation. Even another cluster's
		// users admit fewer clients than no authentication does.
		evidence, unproven = append(evidence, unproven...), nil
	}
	// A cluster that was restored with j.ReviveAccess is later than the one that revoked the
	// access, but only has the backup's users again.
	evidence = slices.DeleteFunc(evidence, func(e laterAuth) bool {
		return e.Revision == restored.Revision && isSameAccess(restored, e.Table)
	})
	// All members of a new cluster must begin with the same users, so only a member without peers
	// can take them from its own disk.
	shared := laterAuth{Table: restored, reached: l.Store.Revision()}
	if l.Outside.Auth.Enabled {
		shared = laterAuth{Table: l.Outside.Auth, reached: l.Outside.Revision}
		shared.path = j.Source.String()
	}
	shared = shared.latest(evidence, func(e laterAuth) bool { return !e.isLocal })
	latest := shared.latest(evidence, func(e laterAuth) bool { return e.isLocal })
	if j.ReviveAccess {
		latest = latest.latest(unproven, func(laterAuth) bool { return true })
		for _, change := range reopenedAccess(restored, latest.Table) {
			l.Reopens = true
			j.Plan.Warn("the restore undoes %s: repeat it if that access must stay revoked", change)
		}
		return nil
	}
	// A backup without users passes: most such clusters have never had authentication.
	if l.outsideErr != nil && len(restored.Users) > 0 {
		return fmt.Errorf("failed to read the latest users and roles (%s), so revoked access "+
			"could work again. Make the archive's latest state readable. If it is lost, pass "+
			"--revive-revoked-access, and check the users and roles before you admit clients",
			textutil.OneLine(l.outsideErr.Error()))
	}
	for _, other := range unproven {
		changes := reopenedAccess(latest.Table, other.Table)
		if len(changes) > 0 && other.isAfter(latest) {
			return usage.Errorf("%s has other users or roles than the backup, and may or may not "+
				"be a later state of the same cluster. To use those of the backup, run the "+
				"restore command with --revive-revoked-access. If it is the same cluster, that "+
				"undoes %s: repeat it before you admit clients", other.path,
				strings.Join(changes, " and "))
		}
	}
	if j.HasPeers {
		if changes := reopenedAccess(shared.Table, latest.Table); len(changes) > 0 {
			return usage.Errorf("the backup lacks %s, which only %s has a record of. To keep the "+
				"latest users and roles, restore this member alone, with only its name in "+
				"--initial-cluster, and start the others with --join. To use those of the backup, "+
				"run the restore command with --revive-revoked-access",
				strings.Join(changes, " and "), latest.path)
		}
		latest = shared
	}
	if isSameAccess(restored, latest.Table) {
		return nil
	}
	j.Plan.Stores[0].AccessSource = latest.path
	return l.Store.ReplaceAuth(latest.Table)
}

// latest returns the latest of l and the selected evidence. It ignores evidence in which
// authentication is disabled, because a restore must never disable it.
func (l laterAuth) latest(evidence []laterAuth, selects func(laterAuth) bool) laterAuth {
	for _, other := range evidence {
		if selects(other) && other.Enabled && other.isAfter(l) {
			l = other
		}
	}
	return l
}

// isAfter reports whether l has later users and roles than other.
func (l laterAuth) isAfter(other laterAuth) bool {
	// A recovery can take the auth revision back, but it makes the revision of the keys jump. A
	// smaller gap proves nothing, because a directory's revision lacks the unflushed writes.
	gap := l.reached - other.reached
	if l.reached != 0 && other.reached != 0 && max(gap, -gap) > restoreplan.RevisionBump/2 {
		return gap > 0
	}
	return l.Revision > other.Revision
}

func isSameAccess(a, b auth.Table) bool {
	return a.Enabled == b.Enabled && len(a.Users) == len(b.Users) && len(a.Roles) == len(b.Roles) &&
		len(slices.Concat(changed(a.Users, b.Users), changed(a.Roles, b.Roles))) == 0
}

// reopenedAccess describes the changes in latest that may have closed access that restored grants.
func reopenedAccess(restored, latest auth.Table) (changes []string) {
	switch {
	case !latest.Enabled:
		return nil
	case !restored.Enabled:
		return []string{"the later change that enabled authentication"}
	}
	if names := changed(restored.Users, latest.Users); len(names) > 0 {
		changes = append(changes, fmt.Sprintf("a later change or deletion of the users %q", names))
	}
	if names := changed(restored.Roles, latest.Roles); len(names) > 0 {
		changes = append(changes, fmt.Sprintf("a later change or deletion of the roles %q", names))
	}
	return changes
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
