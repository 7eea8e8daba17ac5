package server

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// noPeers is a transport without connections.
type noPeers struct{ transport.Transport }

func (noPeers) PeerStatus(group.MemberID) transport.PeerStatus { return transport.PeerStatus{} }

func newViewServer(t *testing.T) *Server {
	s, _ := newTestServer(t)
	s.transport, s.hub = noPeers{}, watch.NewHub(s.store, watch.Options{})
	return s
}

func TestViewHasAllMembers(t *testing.T) {
	s := newViewServer(t)
	for range 3 {
		s.mustPut(t, "key", "value")
	}
	if _, err := s.Alarm(t.Context(), &pb.AlarmRequest{
		Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: 0xb,
	}); err != nil {
		t.Fatal(err)
	}
	other := MemberView{ID: "b", Name: "b", Role: "follower", Committed: 5, Applied: 2}
	s.peers = fakePeers{answer: func(method string, reply any) error {
		if method != "/kvorum.server.v1.View/Member" {
			return errors.New(method)
		}
		b, err := json.Marshal(other)
		reply.(*wrapperspb.BytesValue).Value = b
		return err
	}}
	v := s.View(t.Context())
	if v.ClusterID != "c" || v.Leader != "a" || v.Term != uint64(testTerm) ||
		v.Version != undecidedVersion || len(v.Alarms) != 1 ||
		v.Alarms[0] != (AlarmView{"b", "NOSPACE"}) {
		t.Errorf("the cluster: %+v", v)
	}
	if len(v.Members) != 2 || v.Members[0].ID != "a" || v.Members[0].Role != "leader" ||
		v.Members[0].Load.Keys != 1 || v.Members[0].Lag != 0 || v.Members[0].Version != APIVersion {
		t.Fatalf("this member: %+v", v.Members)
	}
	if b := v.Members[1]; b.Role != "follower" || b.Lag != 3 {
		t.Errorf("the other member: %+v", b)
	}

	other.ID = "d"
	if b := s.View(t.Context()).Members[1]; b.Role != roleUnknown ||
		b.PeerURLs[0] != "http://h:2" || !strings.Contains(b.Error, "correct the peer URLs") {
		t.Errorf("another member at its address: %+v", b)
	}
	s.peers = fakePeers{answer: func(string, any) error { return errors.New("away") }}
	if b := s.View(t.Context()).Members[1]; b.Role != roleUnknown ||
		!strings.Contains(b.Error, "away") || b.Lag != 0 {
		t.Errorf("an unreachable member: %+v", b)
	}
}

func TestViewMarksAnUnreachableLearner(t *testing.T) {
	s := newViewServer(t)
	s.peers = fakePeers{answer: func(string, any) error { return errors.New("away") }}
	if _, err := s.MemberAdd(t.Context(), &pb.MemberAddRequest{
		PeerURLs: []string{"http://h:3"}, IsLearner: true,
	}); err != nil {
		t.Fatal(err)
	}
	learners := 0
	for _, m := range s.View(t.Context()).Members {
		if m.Learner {
			learners++
		}
		if m.Learner && (m.Role != roleUnknown || m.PeerURLs[0] != "http://h:3") {
			t.Errorf("an unreachable learner: %+v", m)
		}
	}
	if learners != 1 {
		t.Errorf("%d learners", learners)
	}
}

// TestViewIsBounded checks that a member's view is well below the size that its peers accept.
func TestViewIsBounded(t *testing.T) {
	s := newViewServer(t)
	b, err := s.peerView(t.Context(), nil)
	if err != nil || len(b.Value) > maxViewBytes/8 {
		t.Errorf("%d bytes, %v", len(b.Value), err)
	}
	if v, err := decodeView(b.Value); err != nil || v.ID != "a" {
		t.Errorf("%+v, %v", v, err)
	}
}

func FuzzDecodeView(f *testing.F) {
	f.Add([]byte(`{"id":"a","peers":[{}]}`))
	f.Add([]byte("7 2 ff true"))
	f.Add([]byte("3.6.1-rc.0+a"))
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = decodeView(b)
		// The package's other parsers are too small for targets of their own.
		if s, ok := parseInitialState(string(b)); ok {
			if again, ok := parseInitialState(s.String()); !ok || again != s {
				t.Errorf("%v round-tripped to %v", s, again)
			}
		}
		if minor, ok := minorOf(string(b)); ok {
			if again, _ := minorOf(minor); again != minor {
				t.Errorf("%q round-tripped to %q", minor, again)
			}
		}
	})
}

func TestRates(t *testing.T) {
	var r rates
	if got := r.now(); got != (RateView{}) {
		t.Errorf("without samples: %+v", got)
	}
	began := time.Now()
	for i := range uint64(2 * rateSamples) {
		r.add(counters{
			at: began.Add(time.Duration(i) * time.Second), puts: 10 * i * i, applied: 3 * i,
		})
	}
	if len(r.samples) != rateSamples {
		t.Errorf("%d samples are kept", len(r.samples))
	}
	// From second 6 to second 11: 10 * (121 - 36) puts in 5 seconds.
	if got := r.now(); got != (RateView{Puts: 170, Applied: 3}) {
		t.Errorf("got %+v", got)
	}
	// Installing a snapshot resets the counters.
	r.add(counters{at: began.Add(2 * rateSamples * time.Second)})
	if got := r.now(); got != (RateView{}) {
		t.Errorf("after an install: %+v", got)
	}
}

func TestRatesAreSampled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := newTestServer(t)
		s.tasks.Go(func(ctx context.Context) { s.rates.run(ctx, s.store, &s.counts) })
		synctest.Wait()
		for range 10 {
			s.mustPut(t, "key", "value")
		}
		time.Sleep(2 * rateInterval)
		synctest.Wait()
		if got := s.rates.now(); got.Puts != 5 || got.Applied != 5 || m.role != replica.Leader {
			t.Errorf("10 puts in two seconds: %+v", got)
		}
		_ = s.tasks.Stop(m.Close)
	})
}
