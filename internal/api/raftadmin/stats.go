package raftadmin

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/api/raftadmin/raftadminpb"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// protocolVersion is reported as both the protocol and the snapshot version. Each has had only one
// version so far.
const protocolVersion = "1"

// stats returns a member's state with the keys and value formats of hashicorp/raft.
func stats(
	state State, d directory, configured group.Index, shuttingDown bool,
) map[string]string {
	number := func(n uint64) string { return strconv.FormatUint(n, 10) }
	out := map[string]string{
		"state":          stateText(state.Role, shuttingDown),
		"term":           number(uint64(state.Term)),
		"last_log_index": number(uint64(state.Last)),
		"last_log_term":  number(uint64(state.LastTerm)),
		"commit_index":   number(uint64(state.Committed)),
		"applied_index":  number(uint64(state.Status.Applied)),
		"fsm_pending": number(uint64(max(state.Committed,
			state.Status.Applied) - state.Status.Applied)),
		"last_snapshot_index":  number(uint64(state.Durable)),
		"last_snapshot_term":   number(uint64(state.DurableTerm)),
		"latest_configuration": d.text(),

		"latest_configuration_index": number(uint64(configured)),
		"num_peers":                  strconv.Itoa(d.otherVoters(state)),
		"last_contact":               contactText(state, time.Now()),
	}
	for _, name := range []string{
		"protocol_version", "protocol_version_min", "protocol_version_max", "snapshot_version_min",
		"snapshot_version_max",
	} {
		out[name] = protocolVersion
	}
	maps.Copy(out, state.Extra)
	return out
}

func stateText(role replica.Role, shuttingDown bool) string {
	switch {
	case shuttingDown:
		return "Shutdown"
	case role == replica.Leader:
		return "Leader"
	case role == replica.Candidate:
		return "Candidate"
	}
	return "Follower"
}

// contactText formats the time since the last contact with the leader.
func contactText(state State, now time.Time) string {
	switch {
	case state.Role == replica.Leader:
		return "0"
	case state.LastContact.IsZero():
		return "never"
	}
	return now.Sub(state.LastContact).String()
}

var suffrageText = map[raftadminpb.GetConfigurationResponse_Server_Suffrage]string{
	raftadminpb.GetConfigurationResponse_Server_VOTER:    "Voter",
	raftadminpb.GetConfigurationResponse_Server_NONVOTER: "Nonvoter",
	raftadminpb.GetConfigurationResponse_Server_STAGING:  "Staging",
}

// text formats the configuration on one line, as hashicorp/raft does.
func (d directory) text() string {
	var out []string
	for _, r := range d.rows {
		out = append(out,
			fmt.Sprintf("{Suffrage:%s ID:%s Address:%s}", suffrageText[r.suffrage()], r.id,
				r.address))
	}
	return "[" + strings.Join(out, " ") + "]"
}

func (d directory) otherVoters(state State) int {
	n := 0
	for _, r := range d.rows {
		if !r.member.IsLearner && r.member.ID != state.ID {
			n++
		}
	}
	return n
}
