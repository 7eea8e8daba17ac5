package bootstrap

import (
	"log/slog"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// findIn looks up SRV records for the given URLs as the member with the comma-separated own URLs.
// The hosts a and alias have the same address.
func findIn(t *testing.T, records, own string) (found SRVMembers, warned bool) {
	t.Helper()
	resolver := fakeDNS{srv: map[string][]*net.SRV{}, hosts: map[string][]string{
		"a": {"10.0.0.1"}, "alias": {"10.0.0.1"}, "b": {"10.0.0.2"}, "c": {"10.0.0.3"},
	}}
	for text := range strings.FieldsSeq(records) {
		u, _ := url.Parse(text)
		port, _ := strconv.ParseUint(u.Port(), 10, 16)
		service := map[string]string{"http": servicePlain, "https": serviceTLS}[u.Scheme]
		name := "_" + service + "._tcp.test"
		resolver.srv[name] = append(resolver.srv[name],
			&net.SRV{Target: u.Hostname() + ".", Port: uint16(port)})
	}
	var logged strings.Builder
	found, err := SRVCluster{
		Domain: "test", Name: "me", PeerURLs: strings.Split(own, ","), Resolver: resolver,
	}.Find(t.Context(), slog.New(slog.NewTextHandler(&logged, nil)))
	if err != nil {
		t.Fatalf("%s among %s: %v", own, records, err)
	}
	return found, logged.Len() > 0
}

func TestSRVMembersAgree(t *testing.T) {
	for name, c := range map[string]struct {
		records, members string
		warns            bool
	}{
		"one port, used with TLS": {
			"http://a:1 https://a:1 http://b:1 https://b:1", "https://a:1 https://b:1", false,
		},
		"one port, used without TLS": {
			"http://a:1 https://a:1 http://b:1 https://b:1", "http://a:1 http://b:1", false,
		},
		"one port with two names": {
			"http://alias:1 https://a:1 http://b:1 https://b:1", "https://a:1 https://b:1", false,
		},
		"two ports": {
			"http://a:1 https://a:2 http://b:1 https://b:2",
			"http://a:1,https://a:2 http://b:1,https://b:2", false,
		},
		"two ports with two names": {
			"http://alias:1 https://a:2 http://b:1 https://b:2",
			"http://alias:1,https://a:2 http://b:1,https://b:2", false,
		},
		"a single member":       {"http://a:1 http://b:1", "http://a:1,http://b:1", false},
		"a scheme on each host": {"http://a:1 https://b:1", "http://a:1 https://b:1", false},
		"three members on one host": {
			"http://a:1 https://a:2 https://a:3", "http://a:1 https://a:2 https://a:3", true,
		},
	} {
		want := strings.Fields(c.members)
		for _, own := range want {
			found, warned := findIn(t, c.records, own)
			var got []string
			for urls := range maps.Values(found.Members) {
				got = append(got, strings.Join(slices.Sorted(slices.Values(urls)), ","))
			}
			slices.Sort(got)
			if !slices.Equal(got, want) || found.Ambiguity != "" || warned != c.warns {
				t.Errorf("%s, as %s: got %+v, warned: %t", name, own, found, warned)
			}
		}
	}
}

func TestAmbiguousSRVRecords(t *testing.T) {
	for name, c := range map[string]struct{ records, own, want, neighbors string }{
		"an unused scheme": {
			"http://a:1 https://a:2 http://b:1 https://b:2", "https://a:2",
			"count as 4 members, but no other member listens at http://a:1", "a:1",
		},
		"an unused scheme on a single host": {
			"http://a:1 https://a:2 http://a:3 https://a:4", "http://a:1",
			"listens at https://a:2 or https://a:4", "a:2 a:4",
		},
		"a peer with one port": {
			"http://a:1 https://a:2 https://b:2", "http://a:1,https://a:2",
			"more than once (http://a:1, https://a:2)", "",
		},
		"two members with two ports on one host": {
			"http://a:1 https://a:2 http://a:3 https://a:4", "http://a:1,https://a:2",
			"more than once", "",
		},
		"two networks": {
			"http://a:1 http://b:1 http://c:1", "http://a:1,http://b:1", "more than once", "",
		},
	} {
		found, _ := findIn(t, c.records, c.own)
		if !strings.Contains(found.Ambiguity, c.want) ||
			strings.Join(found.Neighbors, " ") != c.neighbors {
			t.Errorf("%s: got %+v", name, found)
		}
	}
}

// The members that exist are a quorum, as they are in etcd.
func TestOneUnusedSRVRecordIsAWarning(t *testing.T) {
	found, warned := findIn(t, "http://a:1 https://a:2 https://b:2 https://c:2", "https://a:2")
	if len(found.Members) != 4 || found.Ambiguity != "" || !warned {
		t.Errorf("got %+v, warned: %t", found, warned)
	}
}
