package health

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// NotSet is the value in Member.Safeguards of a flag that is off.
const NotSet = "not set"

// LockedArchive is the value for --archive of a member that cannot read the archive's first run.
const LockedArchive = "an archive whose first backups are corrupt or need another --archive-key"

// checkArchiveKey names a member whose key differs. If it leads, only the others notice a problem.
func (s Store) checkArchiveKey(m Member) []Observation {
	return when(m.Safeguards["archive"] == LockedArchive && s.any(func(o Member) bool {
		return cmp.Or(o.Safeguards["archive"], LockedArchive) != LockedArchive &&
			o.Archive != nil && o.Archive.Problem != ""
	}), BackupFailing, "its --archive-key differs from that of other members: put both keys into "+
		"the file on every member, and do a rolling restart")
}

// checkSafeguards reports each flag whose value differs between the members that report one.
func (s Store) checkSafeguards() (all []Observation) {
	flags := make(map[string]map[string][]string) // members, by flag and value
	for _, m := range s.Members {
		for flag, value := range m.Safeguards {
			if flags[flag] == nil {
				flags[flag] = make(map[string][]string)
			}
			if value != "" {
				flags[flag][value] = append(flags[flag][value], m.label())
			}
		}
	}
	for _, flag := range slices.Sorted(maps.Keys(flags)) {
		var variants []string
		for value, members := range flags[flag] {
			slices.Sort(members)
			variants = append(variants, strings.Join(members, ", ")+": "+value)
		}
		slices.Sort(variants)
		all = append(all, when(len(variants) > 1, SettingsDiffer,
			"--"+flag+" ("+strings.Join(variants, "; ")+")")...)
	}
	return all
}

const revokedPeerRemedy = "the members have different revocation lists, " +
	"so one may reject the certificates of its peers: install the current files on every member; " +
	"otherwise, check the network"

// differsInRevocations reports whether two members enforce different lists. Members that can
// connect to each other agree within a second.
func (s Store) differsInRevocations() bool {
	lists := make(map[string]bool)
	for _, m := range s.Members {
		if summary := cmp.Or(m.Safeguards["shared-crl-file"], NotSet); summary != NotSet {
			lists[summary] = true
		}
	}
	return len(lists) > 1
}
