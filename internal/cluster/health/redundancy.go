package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/raft/voting"
)

// minZones is the number of zones with which a store can survive the loss of any one.
const minZones = 3

// checkRedundancy reports a store that tolerates fewer failures than its voters or the zones
// suggest. Other findings cover a store that is changing, lacks a member or has a witness.
func (s Store) checkRedundancy() []Observation {
	unsettled := s.Changing || s.any(func(m Member) bool { return !m.Running || m.Joining })
	if w := s.Witness(); unsettled || w != nil && w.State != voting.WitnessRemoved {
		return nil
	}
	n := s.count(Member.votes)
	return append(s.checkZones(), when(n > 0 && n%2 == 0, EvenVoters,
		fmt.Sprintf("the quorum is %d of %d", voting.Quorum(n), n))...)
}

func (s Store) checkZones() []Observation {
	zones, voters := make(map[string]string), make(map[string][]string) // by machine, and by zone
	maps.Copy(zones, s.Zones)
	crowded, total := "", s.count(Member.votes)
	for _, m := range s.Members {
		zone := cmp.Or(m.Zone, zones[m.Name])
		if zones[m.Name] = zone; zone != "" && m.votes() {
			voters[zone] = append(voters[zone], m.Name)
			if len(voters[zone]) > len(voters[crowded]) {
				crowded = zone
			}
		}
	}
	maps.DeleteFunc(zones, func(_, zone string) bool { return zone == "" })
	available := len(slices.Compact(slices.Sorted(maps.Values(zones))))
	if min(available, total) < minZones || total-len(voters[crowded]) >= voting.Quorum(total) {
		return nil
	}
	slices.Sort(voters[crowded])
	o := Observation{
		Code: ZoneCritical, Detail: strings.Join(voters[crowded], ", ") + " are in " + crowded,
	}
	from := slices.Index(s.Machines, voters[crowded][1])
	for _, machine := range slices.Sorted(maps.Keys(zones)) {
		free := !slices.Contains(s.Machines, machine) && !slices.Contains(s.Drained, machine)
		if from < 0 || !free || len(voters[zones[machine]])+1 >= len(voters[crowded]) {
			continue
		}
		to := strings.Join(slices.Replace(slices.Clone(s.Machines), from, from+1, machine), ",")
		if len(strings.Fields(to)) == 1 { // a template cannot hold a name with spaces
			o.Command = "kvorum cluster move " + s.Name + " --to=" + to
			break
		}
	}
	return []Observation{o}
}
