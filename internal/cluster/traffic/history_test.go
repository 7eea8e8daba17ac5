package traffic

import (
	"fmt"
	"math"
	"net/netip"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func put(key string) *pb.PutRequest { return &pb.PutRequest{Key: []byte(key)} }

func request(client int, user string, req, resp any) *Request {
	addr := netip.AddrFrom4([4]byte{10, byte(client >> 16), byte(client >> 8), byte(client)})
	r := &Request{
		Client: auth.Client{Addr: netip.AddrPortFrom(addr, 7), API: auth.REST}, User: user,
		Request: req, Response: resp,
	}
	_, r.Write = req.(*pb.PutRequest)
	r.Size, _ = OfRequest(req)
	r.Size.Add(OfResponse(resp))
	return r
}

func TestPrefixes(t *testing.T) {
	var h History
	write := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put("txn/won")}}
	read := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{
		RequestRange: &pb.RangeRequest{Key: []byte("txn/lost")},
	}}
	txn := &pb.TxnRequest{Success: []*pb.RequestOp{write, write}, Failure: []*pb.RequestOp{read}}
	large := &pb.RangeResponse{Kvs: []*mvccpb.KeyValue{{Value: make([]byte, 1<<20)}}}
	denied := request(1, "", put("secret/a"), nil)
	denied.Failed = true
	for _, r := range []*Request{
		request(1, "", put("a/b/c"), nil),
		request(1, "", &pb.RangeRequest{Key: []byte("a/b/d")}, nil),
		request(2, "", &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}, large),
		request(1, "", txn, &pb.TxnResponse{Succeeded: true}),
		request(1, "", txn, &pb.TxnResponse{}),
		request(1, "", &pb.DeleteRangeRequest{Key: []byte("plain"), RangeEnd: []byte("q")}, nil),
		denied,
	} {
		h.Count(epoch, r)
	}
	r := h.Report(epoch.Add(Interval), epoch, epoch.Add(Interval))
	var got []string
	for _, p := range r.Prefixes {
		got = append(got, fmt.Sprintf("%q %g %g", p.Prefix, p.Reads, p.Writes))
	}
	want := `"" 0.1 0, "txn/" 0.1 0.2, "a/b/" 0.1 0.1, "plain" 0 0.1`
	if got := strings.Join(got, ", "); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if r.Clients[0].Address != "10.0.0.2" || r.Clients[1].Failed != 0.1 {
		t.Errorf("one large range must outrank six small requests: %+v", r.Clients)
	}
}

func TestSpikeIsKeptForAnHour(t *testing.T) {
	var h History
	spike, now := epoch.Add(70*time.Minute), epoch
	for ; now.Before(spike.Add(10 * time.Minute)); now = now.Add(Interval) {
		for client := range 2 * oldRows {
			h.Count(now, request(client, "", put("quiet/1"), nil))
		}
		for i := 0; i < 300 && now.Equal(spike); i++ {
			h.Count(now, request(99, "batch", put("jobs/1"), nil))
		}
	}
	from, to := Window(now, spike.Add(time.Second), spike.Add(2*time.Second))
	r := h.Report(now, from, to)
	r.Merge(h.Report(now, from, to)) // a second member
	c, p := r.Clients[0], r.Timeline[0]
	if c.Address != "10.0.0.99" || c.Writes != 60 || r.Users[0].User != "batch" ||
		string(r.Prefixes[0].Prefix) != "jobs/" || len(r.Clients) != oldRows ||
		len(r.Timeline) != 1 || p.Client != c.Address || p.Writes != 64 {
		t.Errorf("%+v", r)
	}
	if len(h.past) != int(Retention/Interval) {
		t.Errorf("%d intervals", len(h.past))
	}
}

// TestHeavyHitterAmongManyClients sends 5% of the requests from one client, which starts late, and
// the others from 100,000 clients. Sampling is turned off.
func TestHeavyHitterAmongManyClients(t *testing.T) {
	var h History
	for i := range 100_000 {
		h.every.Store(1)
		h.Count(epoch, request(i+1, fmt.Sprint(i), put(fmt.Sprint(i)), nil))
		if i >= 50_000 && i%10 == 0 {
			h.every.Store(1)
			h.Count(epoch, request(0, strings.Repeat("u", 999), put(strings.Repeat("k", 999)), nil))
		}
		n := max(len(h.clients.rows), len(h.users.rows), len(h.prefixes.rows))
		if n > maxTableRows {
			t.Fatalf("%d rows", n)
		}
	}
	r := h.Report(epoch.Add(Interval), epoch, epoch.Add(Interval))
	if c := r.Clients[0]; c.Address != "10.0.0.0" || c.Writes != 500 || len(r.Clients) != MaxRows ||
		len(r.Users[0].User) != MaxNameBytes || len(r.Prefixes[0].Prefix) != MaxNameBytes {
		t.Errorf("%+v of %d clients", c, len(r.Clients))
	}
}

func TestSamplingKeepsRates(t *testing.T) {
	var h History
	const requests = 200_000
	r := request(1, "", put("a/1"), nil)
	for range requests {
		h.Count(epoch, r)
	}
	got := h.Report(epoch.Add(Interval), epoch, epoch.Add(Interval)).Clients[0].Writes
	if math.Abs(got*Interval.Seconds()/requests-1) > 0.25 || h.every.Load() < 64 {
		t.Errorf("%g writes a second, sampling one in %d", got, h.every.Load())
	}
}

func TestSamplingKeepsTheLongestWait(t *testing.T) {
	var h History
	r := request(1, "", put("a/1"), nil)
	count := func(e Elapsed) {
		r.Elapsed = e
		h.Count(epoch, r)
	}
	for range 200_000 {
		count(Elapsed{Total: time.Millisecond})
	}
	count(Elapsed{Total: 3 * time.Second, Throttled: time.Second})
	count(Elapsed{Total: time.Second})
	count(Elapsed{Total: time.Minute, Reading: time.Minute})
	end := epoch.Add(Interval)
	got, want := h.Timings(end, epoch, end)[0].Stall, SpanOf(epoch.Add(-2*time.Second), epoch)
	if got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestPrefixesWithIDsAreFolded(t *testing.T) {
	for format, want := range map[string]string{
		"/shop/orders/%d/state": "/shop/orders/", "/shop/%d/a/b/c": "/shop/", "order:%d": "order:",
	} {
		// A burst fills the table, and a trickle has only a few rows in each interval.
		for _, step := range []time.Duration{time.Millisecond, 20 * time.Millisecond, time.Second} {
			var h History
			now := epoch
			for i := range 1200 {
				h.every.Store(1)
				h.Count(now, request(1, "", put(fmt.Sprintf(format, i)), nil))
				if i%5 == 0 {
					h.every.Store(1)
					h.Count(now, request(1, "", put("/blog/post"), nil))
				}
				now = now.Add(step)
			}
			to := epoch.Add(30 * time.Minute)
			r := h.Report(to, epoch, to)
			r.Trim(10)
			if p := r.Prefixes; string(p[0].Prefix) != want || p[0].Writes*1800 < 900 ||
				string(p[1].Prefix) != "/blog/" {
				t.Errorf("%s every %v: %q with %g writes/s, then %q", format, step, p[0].Prefix,
					p[0].Writes, p[1].Prefix)
			}
		}
	}
}
