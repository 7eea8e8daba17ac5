package memberops

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// visit is the result of querying one address.
type visit struct {
	address string
	done    chan struct{} // closed once the other fields are set

	conn *client.Client
	// err is why there is no status. probed and others are then the results of Checker.Probe.
	err     error
	probed  health.Observation
	others  []string
	cluster uint64
	status  *pb.StatusResponse
	facts   health.Member
	// members is the member list of an address that the user has specified.
	members []*pb.Member
}

// survey queries each address once, and all of them concurrently, so that one that hangs does not
// use up the time of the others.
type survey struct {
	Checker
	// ctx ends with the survey, and deadline limits its visits.
	ctx      context.Context
	cancel   context.CancelFunc
	deadline time.Time
	running  sync.WaitGroup

	mu     sync.Mutex
	visits map[string]*visit
}

// startSurvey returns once the given endpoints have responded or failed.
func (c Checker) startSurvey(ctx context.Context) (s *survey, given []*visit) {
	s = &survey{Checker: c, visits: map[string]*visit{}}
	s.ctx, s.cancel = context.WithCancel(ctx)
	given = s.visitAll(c.Endpoints)
	i := slices.IndexFunc(given, func(v *visit) bool { return len(v.others) > 0 })
	if i >= 0 && firstMember(given) == nil { // use the members that a corrupt one has named
		given = append(given, s.visitAll(given[i].others)...)
	}
	return s, given
}

// visitAll must not be called while a visit is in progress.
func (s *survey) visitAll(endpoints []string) (all []*visit) {
	s.mu.Lock()
	s.deadline = time.Now().Add(s.Timeout)
	for _, endpoint := range endpoints {
		all = append(all, s.startLocked([]string{endpoint}, true))
	}
	s.mu.Unlock()
	for _, v := range all {
		<-v.done
	}
	return all
}

func (s *survey) close() {
	s.cancel()
	s.running.Wait()
	for _, v := range s.visits {
		if v.conn != nil {
			_ = v.conn.Close()
		}
	}
}

// advertised returns the visit of a member's client URLs, which may still be in progress.
func (s *survey) advertised(m *pb.Member) *visit {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.startLocked(m.ClientURLs, false)
}

func (s *survey) startLocked(urls []string, given bool) *visit {
	address := strings.Join(urls, ",")
	key := strings.ReplaceAll(address, "http://", "")
	if s.visits[key] == nil {
		v := &visit{address: address, done: make(chan struct{})}
		s.visits[key] = v
		s.running.Go(func() {
			defer close(v.done)
			if v.err = s.query(v, urls, given); v.err != nil && len(urls) > 0 {
				v.probed, v.others = s.Probe(s.ctx, urls[0])
			}
		})
	}
	return s.visits[key]
}

func (s *survey) query(v *visit, urls []string, given bool) (err error) {
	ctx, cancel := context.WithDeadline(s.ctx, s.deadline)
	defer cancel()
	if v.conn, err = s.Open(urls); err != nil {
		return err
	}
	if given {
		list, err := v.conn.MemberList(ctx, false)
		if err != nil {
			return err
		}
		v.members, v.cluster = list.Members, list.Header.GetClusterId()
		for _, m := range v.members {
			if len(m.ClientURLs) > 0 {
				s.advertised(m)
			}
		}
	}
	request := health.RequestMember
	if s.Stop != "" {
		request = health.RequestMemberStop
	}
	if v.status, err = v.request(ctx, request); err != nil {
		return err
	}
	v.cluster = v.status.Header.GetClusterId()
	// A member list requires no permission on any key.
	if v.facts = health.FromStatus(v.status); v.facts.HasLeader && !v.facts.Confirmed &&
		!v.facts.Learner && !v.facts.Receiving {
		_, err := v.conn.MemberList(ctx, true)
		v.facts.Confirmed, v.facts.ReadError = err == nil && !v.extended(), ""
		if err != nil {
			v.facts.ReadError = textutil.OneLine(err.Error())
		}
	}
	return nil
}

func (v *visit) request(ctx context.Context, what health.Request) (*pb.StatusResponse, error) {
	return v.conn.Status(metadata.AppendToOutgoingContext(ctx, health.RequestKey, string(what)))
}

// extended reports whether the member supports health.RequestKey.
func (v *visit) extended() bool { return v.facts.Figures.APIVersion != "" }

// reached reports whether the visit found the given member of the given cluster.
func (v *visit) reached(cluster uint64, m *pb.Member) bool {
	return v.err == nil && v.cluster == cluster && v.facts.ID == ID(m.ID)
}
