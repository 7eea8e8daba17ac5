package workload

import (
	"maps"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/hammer/checker"
)

func TestKeyAndValueRoundTrip(t *testing.T) {
	c := Config{Prefix: "hammer/1/"}
	filler := newFiller(100)
	for _, n := range []uint32{0, 1, 4711, MaxKeys - 1, MaxKeys} {
		if got, ok := c.keyNumber([]byte(c.KeyName(n))); !ok || got != n {
			t.Errorf("key %d came back as %d", n, got)
		}
		value := checker.Value(int32(n%1000), int32(n), n%checker.MaxKeys)
		b := append([]byte{}, filler[:50]...)
		putValue(b, value)
		if got := valueOf(b, filler); got != value {
			t.Errorf("value %x came back as %x", value, got)
		}
		b[49]++
		if got := valueOf(b, filler); got != checker.Foreign {
			t.Errorf("a corrupt value was decoded as %x", got)
		}
	}
	if _, ok := c.keyNumber([]byte("hammer/1/lease/7")); ok {
		t.Error("a lease key was decoded as a workload key")
	}
}

// TestTruncatedValuesAreForeign checks that a truncated value matches no write.
func TestTruncatedValuesAreForeign(t *testing.T) {
	s := New(Config{Keys: 2, ValueMin: 16, ValueMax: 40, Prefix: "k/", Verify: true},
		[]*client.Client{nil}, 0) // no requests are sent
	sizes := map[int]bool{}
	for n := range int32(500) {
		b := s.own.value(&checker.Operation{Number: n}, 0)
		sizes[len(b)] = true
		for _, cut := range []int{0, 1} {
			kv := &mvccpb.KeyValue{Key: []byte(s.KeyName(1)), Value: b[:len(b)-cut]}
			seen := s.versionsOf([]*mvccpb.KeyValue{kv})
			if whole := seen[0].Value != checker.Foreign; whole != (cut == 0) {
				t.Fatalf("a value of %d bytes truncated by %d is recognized: %v", len(b), cut,
					whole)
			}
		}
	}
	if len(sizes) != 25 {
		t.Errorf("500 values had %d sizes, want all from 16 to 40", len(sizes))
	}
}

func TestParseMixIgnoresCaseAndSpaces(t *testing.T) {
	mix, err := ParseMix(" Put = 5 ,GET")
	if err != nil || !maps.Equal(mix, map[string]int{Put: 5, Get: 1}) {
		t.Errorf("%v, %v", mix, err)
	}
}

func FuzzParseMix(f *testing.F) {
	f.Add("put=50,get=50")
	f.Add("put,=,get=-1")
	f.Fuzz(func(t *testing.T, text string) {
		mix, err := ParseMix(text)
		if err != nil {
			return
		}
		again, err := ParseMix(MixText(mix))
		if err != nil || !maps.Equal(mix, again) {
			t.Errorf("%q is %v, and then %v, %v", text, mix, again, err)
		}
	})
}

func FuzzValueOf(f *testing.F) {
	filler := newFiller(64)
	f.Add(filler)
	f.Add([]byte("0123456789abcdef"))
	f.Fuzz(func(t *testing.T, b []byte) {
		value := valueOf(b, filler)
		if value == checker.Foreign {
			return
		}
		again := append([]byte{}, b...)
		putValue(again, value)
		if string(again) != string(b) {
			t.Errorf("%q came back as %q", b, again)
		}
	})
}
