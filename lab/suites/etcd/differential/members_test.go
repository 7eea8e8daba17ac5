package differential

import (
	"context"
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// TestMemberChanges compares the Cluster service's errors on a single-member cluster, and the
// lifecycle of a learner that never starts.
func TestMemberChanges(t *testing.T) {
	compareOn(t, ownPair(t, 1), func(s *script) {
		ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
		defer cancel()
		c := pb.NewClusterClient(s.side.conns[0])
		own, peer := memberIDs(ctx, s.side.conns[0])[0], "http://"+s.side.cluster.Members[0].Peer
		note := func(name string, members []*pb.Member, err error) {
			if err != nil {
				s.record(name, renderError(err))
				return
			}
			learners := 0
			for _, m := range members {
				if m.IsLearner {
					learners++
				}
			}
			s.record(name, fmt.Sprintf("%d members, %d learners", len(members), learners))
		}
		add := func(name string, learner bool, urls ...string) uint64 {
			resp, err := c.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: urls, IsLearner: learner})
			note(name, resp.GetMembers(), err)
			if m := resp.GetMember(); m != nil {
				s.record(name+": the new member",
					fmt.Sprintf("%q, peers %v, clients %v, learner %v", m.Name, m.PeerURLs,
						m.ClientURLs, m.IsLearner))
			}
			return resp.GetMember().GetID()
		}
		remove := func(name string, id uint64) {
			resp, err := c.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: id})
			note(name, resp.GetMembers(), err)
		}
		promote := func(name string, id uint64) {
			resp, err := c.MemberPromote(ctx, &pb.MemberPromoteRequest{ID: id})
			note(name, resp.GetMembers(), err)
		}
		update := func(name string, id uint64, urls ...string) {
			resp, err := c.MemberUpdate(ctx, &pb.MemberUpdateRequest{ID: id, PeerURLs: urls})
			note(name, resp.GetMembers(), err)
		}
		for _, url := range []string{
			"127.0.0.1:1", "http://127.0.0.1", "http://127.0.0.1:1/path", "ftp://127.0.0.1:1",
		} {
			add("add "+url, false, url)
		}
		add("add nothing", true)
		add("add the own URL", true, peer)
		remove("remove an unknown member", 1)
		remove("remove the only one", own)
		promote("promote an unknown member", 1)
		promote("promote a voter", own)
		update("update an unknown member", 1, "http://127.0.0.1:1")
		learner := add("add a learner", true, "http://127.0.0.1:2", "http://127.0.0.1:1")
		add("add a second learner", true, "http://127.0.0.1:3")
		add("add the learner's URL", false, "http://127.0.0.1:1")
		promote("promote a learner that never started", learner)
		update("update to the URL of another", learner, peer)
		update("update", learner, "http://127.0.0.1:4")
		s.call(put("a", "1")) // the learner does not affect quorum
		remove("remove the learner", learner)
		remove("remove it again", learner)
		promote("promote it then", learner)
		update("update it then", learner, "http://127.0.0.1:5")
	})
}
