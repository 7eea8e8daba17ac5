package memberops

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Member is a cluster member in command output.
type Member struct {
	ID         string   `json:"id"`
	Name       string   `json:"name"`
	PeerURLs   []string `json:"peer_urls"`
	ClientURLs []string `json:"client_urls"`
	Learner    bool     `json:"learner"`
	// AddedName is the name under which a member that has not started was added.
	AddedName string `json:"added_name,omitempty"`
}

// FromEtcd converts a member from etcd's protobuf type.
func FromEtcd(m *pb.Member) *memberspb.Member {
	out := &memberspb.Member{
		Id: m.ID, Name: m.Name, PeerUrls: m.PeerURLs, ClientUrls: m.ClientURLs,
		IsLearner: memberspb.Learns(m),
	}
	memberspb.SetAddedName(out, memberspb.AddedName(m))
	return out
}

// FromEtcdList applies FromEtcd to a list of members.
func FromEtcdList(members []*pb.Member) []*memberspb.Member {
	var out []*memberspb.Member
	for _, m := range members {
		out = append(out, FromEtcd(m))
	}
	return out
}

// Of converts a member for output.
func Of(m *memberspb.Member) Member {
	return Member{
		ID: ID(m.Id), Name: m.Name, PeerURLs: notNull(m.PeerUrls),
		ClientURLs: notNull(m.ClientUrls), Learner: m.IsLearner,
		AddedName: memberspb.AddedName(m),
	}
}

// List applies Of to a list of members.
func List(members []*memberspb.Member) []Member {
	out := []Member{}
	for _, m := range members {
		out = append(out, Of(m))
	}
	return out
}

// notNull replaces a nil slice with an empty one, which is encoded as [] in JSON.
func notNull(list []string) []string {
	if list == nil {
		return []string{}
	}
	return list
}

// ID formats a member ID in hexadecimal, as etcd does.
func ID(id uint64) string { return strconv.FormatUint(id, 16) }

// Name returns name, or a placeholder if the member has not published its name yet.
func Name(name string) string {
	if name == "" {
		return "(not started)"
	}
	return name
}

// ParseID parses a member ID as "kvorum member list" prints it. A number that overflows as
// hexadecimal is parsed as decimal, the form used in etcd's JSON.
func ParseID(text string) (uint64, error) {
	id, err := strconv.ParseUint(strings.TrimPrefix(text, "0x"), 16, 64)
	if errors.Is(err, strconv.ErrRange) {
		return strconv.ParseUint(text, 10, 64)
	}
	return id, err
}

// Find finds a member by name, by hexadecimal ID or by peer URL. A member that has not
// started is found by the name under which it was added.
func Find(members []*memberspb.Member, text string) (*memberspb.Member, error) {
	id, idErr := ParseID(text)
	for _, matches := range []func(*memberspb.Member) bool{
		func(m *memberspb.Member) bool {
			return text != "" && (m.Name == text || memberspb.AddedName(m) == text)
		},
		func(m *memberspb.Member) bool { return idErr == nil && m.Id == id },
		func(m *memberspb.Member) bool { return slices.Contains(m.PeerUrls, text) },
	} {
		found := filter(members, matches)
		if len(found) == 1 {
			return found[0], nil
		}
		if len(found) > 1 {
			return nil, usage.Errorf("%d members are named %s: specify one by ID: %s", len(found),
				text, describe(found))
		}
	}
	hint := ""
	if unnamed := filter(members, func(m *memberspb.Member) bool {
		return m.Name == "" && memberspb.AddedName(m) == ""
	}); len(unnamed) > 0 {
		// "etcdctl member add" does not send the member's name to the cluster.
		hint = "; these members have no name until they start, so specify the ID: " +
			describe(unnamed)
	}
	return nil, usage.Errorf("no member has the name or ID %q: run \"kvorum member list\" to "+
		"list the members%s", text, hint)
}

func filter(
	members []*memberspb.Member, keep func(*memberspb.Member) bool,
) []*memberspb.Member {
	return slices.DeleteFunc(slices.Clone(members), func(m *memberspb.Member) bool {
		return !keep(m)
	})
}

// describe lists members by ID and peer URLs.
func describe(members []*memberspb.Member) string {
	var out []string
	for _, m := range members {
		out = append(out, ID(m.Id)+" at "+strings.Join(m.PeerUrls, ","))
	}
	return strings.Join(out, ", ")
}
