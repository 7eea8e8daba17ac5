package bootstrap

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
)

// fakeDNS resolves hosts and SRV records from maps.
type fakeDNS struct {
	hosts map[string][]string
	srv   map[string][]*net.SRV
}

func (d fakeDNS) LookupHost(_ context.Context, host string) ([]string, error) {
	if ips, ok := d.hosts[host]; ok {
		return ips, nil
	}
	return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
}

func (d fakeDNS) LookupSRV(
	_ context.Context, service, proto, name string,
) (string, []*net.SRV, error) {
	full := name
	if service != "" {
		full = "_" + service + "._" + proto + "." + name
	}
	if records, ok := d.srv[full]; ok {
		return full, records, nil
	}
	return "", nil, &net.DNSError{Err: "no such host", Name: full, IsNotFound: true}
}

var dns = fakeDNS{
	hosts: map[string][]string{
		"kv": {"10.0.0.1", "fd00::2"}, "a.test": {"10.0.0.1"}, "b.test": {"10.0.0.2"},
		"one.test": {"10.0.0.1"},
		"many":     strings.Split(strings.Repeat("10.0.0.9,", MaxAddresses)+"10.0.0.8", ","),
	},
	srv: map[string][]*net.SRV{
		"_peer._tcp.kv.svc": {
			{Target: "a.test.", Port: 2380}, {Target: "b.test.", Port: 2381},
		},
		"_etcd-server._tcp.x.test":     {{Target: "a.test.", Port: 1}},
		"_etcd-server-ssl._tcp.x.test": {{Target: "b.test.", Port: 2}},
		"_etcd-server._tcp.two.test": {
			{Target: "a.test.", Port: 2380}, {Target: "b.test.", Port: 2380},
		},
		"_etcd-server._tcp.both.test": {
			{Target: "a.test.", Port: 2380}, {Target: "b.test.", Port: 2380},
		},
		"_etcd-server-ssl._tcp.both.test": {
			{Target: "a.test.", Port: 2380}, {Target: "b.test.", Port: 2380},
		},
		"_etcd-server._tcp.ports.test": {
			{Target: "a.test.", Port: 1}, {Target: "b.test.", Port: 1},
		},
		"_etcd-server-ssl._tcp.ports.test": {
			{Target: "a.test.", Port: 2}, {Target: "b.test.", Port: 2},
		},
		"_etcd-server-kv._tcp.two.test": {{Target: "a.test.", Port: 2380}},
		"_etcd-server._tcp.three.test": {
			{Target: "a.test.", Port: 2380}, {Target: "b.test.", Port: 2380},
			{Target: "gone.test.", Port: 2380},
		},
	},
}

func TestSources(t *testing.T) {
	for text, want := range map[string]string{
		"dns:kv": "dns:kv:2380 [{http://10.0.0.1:2380 kv} " +
			"{http://[fd00::2]:2380 kv}]",
		"dns:kv:99": "dns:kv:99 [{http://10.0.0.1:99 kv} " +
			"{http://[fd00::2]:99 kv}]",
		"dns:gone": "look up the addresses of gone: lookup gone: no " +
			"such host",
		"dns:":     "expected dns:NAME",
		"dns:kv:0": "expected dns:NAME",
		"dns:a,b":  "expected dns:NAME",
		"dns-srv:_peer._tcp.kv.svc": "dns-srv:_peer._tcp.kv.svc [{http://a.test:2380 } " +
			"{http://b.test:2381 }]",
		"dns-srv:x.test": "dns-srv:x.test [{https://b.test:2 } " +
			"{http://a.test:1 }]",
		"dns-srv:gone": "look up the SRV records of " +
			"_etcd-server-ssl._tcp.gone",
		"dns-srv:":    "expected dns-srv:NAME",
		"dns-srv:a:1": "expected dns-srv:NAME",
		"10.0.0.1,b:99, https://c:7": "http://10.0.0.1:2380,http://b:99,https://c:7 " +
			"[{http://10.0.0.1:2380 } {http://b:99 } {https://c:7 }]",
		"fd00::2":                            "http://[fd00::2]:2380 [{http://[fd00::2]:2380 }]",
		"":                                   "empty value",
		"http://a":                           "expected http://host:port",
		"ftp://a:1":                          "expected http://host:port",
		"http://a:1/x":                       "expected http://host:port",
		"a b":                                "expected http://host:port",
		":1":                                 "expected http://host:port",
		strings.Repeat("a,", MaxAddresses+1): "got 257, at most 256 are allowed",
	} {
		s, err := ParseSource(text, Defaults{"http", "2380"}, dns)
		got := fmt.Sprint(err)
		if err == nil {
			at, err := s.Lookup(t.Context())
			got = fmt.Sprint(s, " ", at)
			if err != nil {
				got = err.Error()
			}
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: %s\nwant %s", text, got, want)
		}
	}
	s, _ := ParseSource("dns:many", Defaults{"http", "1"}, dns)
	if at, err := s.Lookup(t.Context()); err != nil || len(at) != MaxAddresses {
		t.Errorf("%d addresses, %v", len(at), err)
	}
}

func TestSRVCluster(t *testing.T) {
	for _, test := range []struct{ domain, service, own, want string }{
		{
			"two.test", "", "http://one.test:2380",
			"b.test:2380=http://b.test:2380,me=http://a.test:2380",
		},
		{"two.test", "kv", "http://10.0.0.1:2380", "me=http://a.test:2380"},
		{
			"two.test", "", "http://10.0.0.7:2380",
			`cannot find local etcd member "me" in SRV records`,
		},
		{"two.test", "", "https://one.test:2380", "cannot find local etcd member"},
		// Another member may resolve the third target and bootstrap a cluster of three.
		{"three.test", "", "http://one.test:2380", "lookup gone.test: no such host"},
		{"gone.test", "", "http://one.test:2380", "_etcd-server._tcp.gone.test"},
		{"x.test", "", "https://b.test:2", "a.test:1=http://a.test:1,me=https://b.test:2"},
		{
			"x.test", "", "https://nowhere.test:2",
			"resolve this member's peer URL https://nowhere.test:2",
		},
	} {
		m, err := SRVCluster{
			Domain: test.domain, ServiceName: test.service, Name: "me",
			PeerURLs: []string{test.own}, Resolver: dns,
		}.Find(t.Context(), slog.New(slog.DiscardHandler))
		got := m.Members.String()
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%+v: %s", test, got)
		}
	}
}

// failingDNS fails the next lookups of the plain service.
type failingDNS struct {
	fakeDNS
	failures int
	timeout  bool
}

func (d *failingDNS) LookupSRV(
	ctx context.Context, service, proto, name string,
) (string, []*net.SRV, error) {
	if service != servicePlain || d.failures == 0 {
		return d.fakeDNS.LookupSRV(ctx, service, proto, name)
	}
	d.failures--
	return "", nil, &net.DNSError{Err: "server misbehaving", IsTimeout: d.timeout}
}

func TestSRVClusterWithFailingLookups(t *testing.T) {
	for name, c := range map[string]struct {
		domain, own string
		dns         failingDNS
		want        string
		warns       bool
	}{
		"a brief failure": {
			"x.test", "https://b.test:2", failingDNS{dns, srvAttempts - 1, false},
			"a.test:1=http://a.test:1,me=https://b.test:2", false,
		},
		"a scheme of this member": {
			"ports.test", "http://a.test:1,https://a.test:2", failingDNS{dns, srvAttempts, false},
			"server misbehaving: restart this member when DNS works", false,
		},
		"the other scheme": {
			"both.test", "https://b.test:2380", failingDNS{dns, srvAttempts, false},
			"a.test:2380=https://a.test:2380,me=https://b.test:2380", true,
		},
		"a timeout": {
			"both.test", "https://b.test:2380", failingDNS{dns, 1, true},
			"a.test:2380=https://a.test:2380,me=https://b.test:2380", true,
		},
		"no records": {"two.test", "http://a.test:2380", failingDNS{dns, 0, false}, "me=", false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var logged strings.Builder
			m, err := SRVCluster{
				Domain: c.domain, Name: "me", PeerURLs: strings.Split(c.own, ","), Resolver: &c.dns,
			}.Find(t.Context(), slog.New(slog.NewTextHandler(&logged, nil)))
			got := m.Members.String()
			if err != nil {
				got = err.Error()
			}
			if !strings.Contains(got, c.want) || (logged.Len() > 0) != c.warns {
				t.Errorf("%s: got %q, logged %q", name, got, &logged)
			}
		})
	}
}

func TestFindSlot(t *testing.T) {
	c := &Cluster{ID: 0x10, Members: []Member{
		{ID: 1, Name: "a", PeerURLs: []string{"http://a:1"}, ClientURLs: []string{"http://a:2"}},
		{ID: 2, PeerURLs: []string{"http://b:1", "http://b:2"}},
		{ID: 3, Name: "lost", PeerURLs: []string{"http://l:1"}, ClientURLs: []string{"http://l:2"}},
		{ID: 4, PeerURLs: []string{"http://l:1"}},
		{ID: 5, Name: "named", PeerURLs: []string{"http://n:1"}},
	}}
	for _, test := range []struct {
		name, urls string
		id         uint64
		want       string
	}{
		{"b", "http://b:2 http://b:1", 2, ""},
		{"named", "http://n:1", 5, ""},
		{"c", "http://c:1", 0, ""},
		{"lost", "http://l:1", 4, ""}, // replaces member 3 at the same URL
		{"a", "http://c:1", 0, "kvorum member replace 1 http://c:1"},
		{
			"a", "http://a:1", 0,
			"its data directory is now empty: restore the directory, or run `kvorum member " +
				"replace 1 http://a:1 --endpoints http://l:2`",
		},
		{
			"other", "http://n:1", 0, "start it with --name named",
		},
	} {
		seat, err := FindSlot(c, test.name, strings.Fields(test.urls))
		if test.want == "" && (err != nil || seat.ID != test.id) ||
			test.want != "" && !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("%+v: %+v, %v", test, seat, err)
		}
	}
}
