package runner

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/procfs"
)

const metrics = `# HELP process_cpu_seconds_total x
process_cpu_seconds_total %[1]d
process_resident_memory_bytes 4.2e+07
etcd_disk_wal_fsync_duration_seconds_sum 0.5
etcd_disk_wal_fsync_duration_seconds_count 100
etcd_disk_wal_write_bytes_total 512
etcd_network_peer_sent_bytes_total{To="a } b"} 10
etcd_network_peer_sent_bytes_total{To="c"} 20
something_else{x="process_cpu_seconds_total 9"} 7
etcd_mvcc_db_total_size_in_bytes %[1]d000
etcd_server_quota_backend_bytes 2.147483648e+09
`

func TestParseAddsUp(t *testing.T) {
	got := parse(strings.NewReader(fmt.Sprintf(metrics, 3)))
	if got != (totals{cpu: 3, resident: 4.2e7, syncs: 100, syncing: 0.5, sent: 30, dbSize: 3000,
		quota: 2 << 30, countsSyncs: true, logged: 512}) {
		t.Errorf("got %+v", got)
	}
}

// TestNetworksWithoutLoopback sums the traffic of a machine with two interfaces, one of which is a
// bond.
func TestNetworksWithoutLoopback(t *testing.T) {
	received, sent := sumNetworks(procfs.NetDev{
		"lo": {RxBytes: 99, TxBytes: 99}, "eth0": {RxBytes: 1000, TxBytes: 20},
		"eth1": {RxBytes: 7, TxBytes: 5}, "bond0": {RxBytes: 7, TxBytes: 5},
	}, func(name string) bool { return name == "eth1" })
	if received != 1007 || sent != 25 {
		t.Errorf("received %g, sent %g", received, sent)
	}
}

func TestBusySeconds(t *testing.T) {
	if got := busySeconds(procfs.CPUStat{
		User: 100, Nice: 20, System: 30, Idle: 9999, Iowait: 999, IRQ: 4, SoftIRQ: 6, Steal: 40,
		Guest: 100, GuestNice: 20,
	}); got != 200 {
		t.Errorf("busy time is %g s", got)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(metrics)
	f.Add("process_cpu_seconds_total")
	f.Add("{")
	f.Fuzz(func(_ *testing.T, text string) { parse(strings.NewReader(text)) })
}

// TestReadingsAreDifferences samples a member that uses one CPU second between scrapes, a member
// that returns 404, and this process.
func TestReadingsAreDifferences(t *testing.T) {
	var asked atomic.Int64
	read := make(chan struct{})
	good := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "p@ss" {
			t.Errorf("the scrape has the password %q", password)
		}
		n := asked.Add(1)
		fmt.Fprintf(w, metrics, n)
		if n == 3 {
			close(read)
		}
	}))
	defer good.Close()
	refused := make(chan struct{}, 100)
	bad := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.NotFound(w, r)
		refused <- struct{}{}
	}))
	defer bad.Close()
	stores := make(chan Store, 100)
	g := StartGauge([]string{strings.TrimPrefix(good.URL, "http://"), bad.URL},
		map[string]string{bad.URL: "bad"}, nil, url.UserPassword("root", "p@ss"),
		func(s Store) { stores <- s })
	<-read
	<-refused
	<-refused // the first response has been processed by now
	p := g.Stop()
	if len(p) != 3 || len(p[0].Readings) == 0 || p[0].Readings[0].CPU <= 0 ||
		p[0].Readings[0].ResidentBytes != 42_000_000 {
		t.Errorf("the member: %+v", p[0])
	}
	first, second := <-stores, <-stores
	if (first != Store{Bytes: 1000, Quota: 2 << 30}) ||
		(second != Store{Bytes: 2000, Grown: 1000, Quota: 2 << 30}) {
		t.Errorf("database size %+v, then %+v", first, second)
	}
	if len(p[1].Readings) != 0 || p[1].Name != "bad" || !strings.Contains(p[1].Error, "404") {
		t.Errorf("the failing member: %+v", p[1])
	}
}

// TestMeanExcludesWarmUp checks that readings before and after the measurement are excluded, and
// that readings are weighted by their length.
func TestMeanExcludesWarmUp(t *testing.T) {
	began := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	p := &Process{}
	for _, r := range []struct{ at, length, cpu time.Duration }{
		{0, 1, 9}, {1, 1, 8}, {2, 1, 1}, {4, 2, 4}, {5, 1, 7},
	} {
		p.Readings = append(p.Readings, Reading{
			At: began.Add(r.at * time.Second), Length: r.length * time.Second,
			CPU: float64(r.cpu), Syncs: 10, Sync: r.cpu,
		})
	}
	from, to := began.Add(time.Second/2), began.Add(9*time.Second/2)
	if mean, ok := p.Mean(from, to); !ok || mean.CPU != 3 || mean.Syncs != 10 || mean.Sync != 3 {
		t.Errorf("got %+v, %v", mean, ok)
	}
	if mean, ok := p.Mean(from, from.Add(time.Second)); ok {
		t.Errorf("a period without a complete reading: %+v", mean)
	}
}

// TestRestartedMember checks that a restart is detected if the CPU counter has increased but the
// sync counter has decreased.
func TestRestartedMember(t *testing.T) {
	asked := 0
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked++
		fmt.Fprintf(w, "process_cpu_seconds_total %d\n"+
			"etcd_disk_wal_fsync_duration_seconds_count %d\n", asked, 100/asked)
	}))
	defer member.Close()
	g := &Gauge{http: member.Client(), onSize: func(Store) {}}
	p := &Process{url: member.URL}
	p.read(t.Context(), g)
	p.read(t.Context(), g)
	if asked != 2 || p.Error != "" || len(p.Readings) > 0 {
		t.Errorf("scraped %d times: %+v", asked, p)
	}
}

func TestNeverSynced(t *testing.T) {
	const counts = "etcd_disk_wal_fsync_duration_seconds_count 0\n"
	writes, syncs := Reading{LogBytes: 9}, Reading{LogBytes: 9, Syncs: 1}
	for name, c := range map[string]struct {
		metrics  string
		readings []Reading
		want     bool
	}{
		"writes":               {counts, []Reading{writes, writes}, true},
		"syncs":                {counts, []Reading{writes, writes, syncs}, false},
		"only reads":           {counts, []Reading{{}, {}}, false},
		"stalled disk":         {counts, []Reading{writes, {}}, false},
		"does not count syncs": {"", []Reading{writes, writes}, false},
	} {
		p := Process{Readings: c.readings, last: parse(strings.NewReader(c.metrics))}
		if got := p.neverSynced(); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
