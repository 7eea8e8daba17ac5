package raftadmin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	_ "google.golang.org/grpc/health" // lets a connection ask members whether they lead
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
)

const (
	lastNumber = 1999
	workers    = 10
	wordMax    = 30 * time.Second
	wordPrefix = "word/"
)

var units = []string{
	"", "één", "twee", "drie", "vier", "vijf", "zes", "zeven", "acht", "negen", "tien", "elf",
	"twaalf", "dertien", "veertien", "vijftien",
	"zestien", "zeventien", "achttien", "negentien",
}
var tens = []string{
	"", "", "twintig", "dertig", "veertig", "vijftig", "zestig", "zeventig", "tachtig", "negentig",
}

// dutch spells out n, from 1 to 1999, in Dutch, as the example's load generator does.
func dutch(n int) string {
	switch {
	case n >= 1000 && n%1000 == 0:
		return units[n/1000] + "duizend"
	case n >= 1000:
		return units[n/1000] + "duizend " + dutch(n%1000)
	case n >= 200:
		return units[n/100] + "honderd" + dutch(n%100)
	case n >= 100:
		return "honderd" + dutch(n%100)
	case n < len(units):
		return units[n]
	case n%10 == 0:
		return tens[n/10]
	}
	return units[n%10] + "en" + tens[n/10]
}

// wantWords are the three longest words, with ties in alphabetical order.
var wantWords = []string{
	"éénduizend negenhonderdnegenennegentig", "éénduizend negenhonderdnegenenzeventig",
	"éénduizend negenhonderdzevenennegentig",
}

// toLeader returns a connection that uses health checks to send requests to the leader.
func toLeader(t *testing.T, addresses []string) *grpc.ClientConn {
	t.Helper()
	r := manual.NewBuilderWithScheme("members")
	state := resolver.State{}
	for _, a := range addresses {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: a})
	}
	r.InitialState(state)
	conn, err := grpc.NewClient("members:///", grpc.WithResolvers(r),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.WaitForReady(true)),
		grpc.WithDefaultServiceConfig(`{"healthCheckConfig":{"serviceName":"quis.RaftLeader"},"loadBalancingConfig":[{"round_robin":{}}]}`))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// hammer adds every word once and fails the test if any request fails. Each channel in marks is
// closed when that number of words has been sent.
type hammer struct {
	kv      pb.KVClient
	added   atomic.Int64
	marks   map[int64]chan struct{}
	failed  atomic.Int64
	running sync.WaitGroup
}

func startHammer(t *testing.T, addresses []string, marks ...int64) *hammer {
	t.Helper()
	h := &hammer{kv: pb.NewKVClient(toLeader(t, addresses)), marks: make(map[int64]chan struct{})}
	for _, m := range marks {
		h.marks[m] = make(chan struct{})
	}
	numbers := make(chan int)
	h.running.Go(func() {
		defer close(numbers)
		for n := 1; n <= lastNumber; n++ {
			numbers <- n
		}
	})
	for range workers {
		h.running.Go(func() {
			for n := range numbers {
				if err := h.add(t.Context(), dutch(n)); err != nil {
					h.failed.Add(1)
					t.Errorf("add %q: %v", dutch(n), err)
				}
				if mark := h.marks[h.added.Add(1)]; mark != nil {
					close(mark)
				}
			}
		})
	}
	return h
}

// add sends a word without retries, which could hide a failure.
func (h *hammer) add(ctx context.Context, word string) error {
	ctx, cancel := context.WithTimeout(ctx, wordMax)
	defer cancel()
	_, err := h.kv.Put(ctx, &pb.PutRequest{Key: []byte(wordPrefix + word)})
	return err
}

// best returns the three longest words.
func (h *hammer) best(ctx context.Context) ([]string, error) {
	resp, err := h.kv.Range(ctx, &pb.RangeRequest{
		Key: []byte(wordPrefix), RangeEnd: []byte(wordPrefix[:len(wordPrefix)-1] + "0"),
	})
	if err != nil {
		return nil, err
	}
	var words []string
	for _, kv := range resp.Kvs {
		words = append(words, string(kv.Key[len(wordPrefix):]))
	}
	if len(words) != lastNumber {
		return nil, fmt.Errorf("%d words, want %d", len(words), lastNumber)
	}
	slices.SortFunc(words, func(a, b string) int {
		return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(a, b))
	})
	return words[:len(wantWords)], nil
}

func TestDutch(t *testing.T) {
	seen := make(map[string]int)
	for n := 1; n <= lastNumber; n++ {
		if before := seen[dutch(n)]; before != 0 {
			t.Errorf("%d and %d are both %q", before, n, dutch(n))
		}
		seen[dutch(n)] = n
	}
	for want, n := range map[string]int{
		"tien": 10, "eenentwintig": 0, "éénentwintig": 21, "honderdtwaalf": 112, "éénduizend": 1000,
		wantWords[0]: 1999,
	} {
		if seen[want] != n {
			t.Errorf("%q is %d, want %d", want, seen[want], n)
		}
	}
}
