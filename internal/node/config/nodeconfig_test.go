package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/archive"
)

func parseServe(t *testing.T, args ...string) (*node.Config, error) {
	t.Helper()
	return parseAs(Serve, args...)
}

// parseAs parses a command line, ignoring the environment.
func parseAs(dialect Dialect, args ...string) (*node.Config, error) {
	flags, err := Load(Input{Dialect: dialect, Arguments: args})
	if err != nil {
		return nil, err
	}
	return NodeConfig(flags)
}

func TestConsoleReadOnly(t *testing.T) {
	s, err := parseAs(Serve, "--console-read-only")
	if err != nil || !s.HTTP.ConsoleReadOnly {
		t.Errorf("got %+v, %v", s, err)
	}
}

func TestRemoveDeadFlags(t *testing.T) {
	s, err := parseAs(Serve, "--remove-dead-after=1m", "--remove-dead-floor=5")
	if err != nil || s.Server.RemoveDeadAfter != time.Minute ||
		s.Server.RemoveDeadFloor != 5 {
		t.Errorf("got %+v, %v", s, err)
	}
}

func TestArchive(t *testing.T) {
	dir := t.TempDir() + "/new"
	s, err := parseServe(t, "--archive="+dir)
	if err != nil || s.Server.Archive == nil || s.Server.Archive.Store.String() != dir {
		t.Errorf("%+v, %v", s, err)
	}
	if _, err := parseServe(t, "--archive=ftp://x/y"); err == nil ||
		!strings.Contains(err.Error(), "--archive: ") {
		t.Errorf("an invalid location: %v", err)
	}
	for want, args := range map[string][]string{
		"--archive-key requires --archive": {"--archive-key=k"},
		"is inside the data directory":     {"--data-dir=" + dir, "--archive=" + dir + "/x/../archive"},
	} {
		if _, err := parseServe(t, args...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", args, err, want)
		}
	}
	s, err = parseServe(t, "--data-dir="+dir, "--archive="+dir+"-archive", "--archive-all-days=2",
		"--archive-daily-days=99999999")
	want := archive.Retention{
		All: 48 * time.Hour, Daily: maxDays * 24 * time.Hour,
		Weekly: archive.DefaultRetention.Weekly,
	}
	if err != nil || *s.Server.Archive.Retention != want {
		t.Errorf("%+v, %v", s, err)
	}
}

// TestArchiveURL checks that the displayed URL keeps its parameters and omits the password.
func TestArchiveURL(t *testing.T) {
	for text, want := range map[string]string{
		"": "", "/mnt/b": "", "s3://b/p": "s3://b/p",
		"s3://b/p?endpoint=https://store:9000&region=x": "s3://b/p?endpoint=https://store:9000&region=x",
		"s3://b/p?endpoint=https://me:secret@store":     "s3://b/p?endpoint=https%3A%2F%2Fstore",
	} {
		if got := archiveURL(text); got != want {
			t.Errorf("%s is %s, want %s", text, got, want)
		}
	}
}

func TestSnapshotSendRate(t *testing.T) {
	for arg, want := range map[string]int64{"--snapshot-send-rate=65536": 65536, "--name=x": 0} {
		s, err := parseServe(t, arg)
		if err != nil || s.Server.Tuning.SnapshotSendRate != want {
			t.Errorf("%s is %d, want %d (%v)", arg, s.Server.Tuning.SnapshotSendRate, want, err)
		}
	}
}

func TestServeDefaults(t *testing.T) {
	s, err := parseServe(t)
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprint(s.Server.Name, s.Server.DataDir, s.Server.InitialCluster,
		s.Server.AdvertiseClientURLs, s.Clients, s.Peers, s.REST,
		s.Server.TickInterval, s.Server.ElectionTicks, s.Server.MaxRequestBytes, s.Server.MaxTxnOps,
		s.Server.Limits)
	want := "default default.kvorum map[default:[http://localhost:2380]] [http://localhost:2379] " +
		"[http://localhost:2379] [http://localhost:2380] [] 100ms 10 1572864 128" +
		fmt.Sprint(replica.Limits{})
	if strings.ReplaceAll(got, " ", "") != strings.ReplaceAll(want, " ", "") {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestServeFlagsOfACluster(t *testing.T) {
	s, err := parseServe(t, "--name=b", "--data-dir", "there",
		"--listen-client-urls=http://0.0.0.0:1,http://10.0.0.2:2",
		"--advertise-client-urls=http://10.0.0.2:1", "--listen-peer-urls=http://0.0.0.0:3",
		"--initial-cluster-token=t",
		"--initial-cluster=a=http://10.0.0.1:3,b=http://10.0.0.2:3,b=http://10.0.0.2:4",
		"--heartbeat-interval=50", "--election-timeout=500",
		"--listen-rest-urls=http://127.0.0.1:5", "--snapshot-count=10",
		"--snapshot-catchup-entries=4")
	if err != nil {
		t.Fatal(err)
	}
	if got := s.Server.InitialCluster["b"]; !slices.Equal(got, []string{
		"http://10.0.0.2:3", "http://10.0.0.2:4",
	}) {
		t.Errorf("peers of b: %v", got)
	}
	if !slices.Equal(netutil.URLStrings(s.Clients), []string{"http://0.0.0.0:1", "http://10.0.0.2:2"}) ||
		!slices.Equal(netutil.URLStrings(s.REST), []string{"http://127.0.0.1:5"}) {
		t.Errorf("addresses %v and %v", s.Clients, s.REST)
	}
	if s.Server.TickInterval != 50*time.Millisecond || s.Server.ElectionTicks != 10 {
		t.Errorf("%v, %d ticks", s.Server.TickInterval, s.Server.ElectionTicks)
	}
	if s.Server.Limits.LogFlushBytes != 10*entryBytes ||
		s.Server.Limits.LogKeepBytes != 4*entryBytes {
		t.Errorf("limits %+v", s.Server.Limits)
	}
}

// TestTwoMembersWithOneName checks that a duplicate name is rejected, because each of the two
// members would bootstrap its own cluster.
func TestTwoMembersWithOneName(t *testing.T) {
	flags := []string{
		"--data-dir=d", "--name=a", "--listen-peer-urls=http://10.0.0.1:3",
		"--initial-cluster=a=http://10.0.0.1:3,a=http://10.0.0.2:3",
	}
	if _, err := parseServe(t, flags...); err == nil ||
		!strings.Contains(err.Error(), "give each member a unique name") {
		t.Errorf("a duplicate name: %v", err)
	}
	// A single member with two URLs is accepted if its flags list both.
	for _, more := range []string{
		"--initial-advertise-peer-urls=http://10.0.0.1:3,http://10.0.0.2:3",
		"--listen-peer-urls=http://10.0.0.1:3,http://10.0.0.2:3",
	} {
		if _, err := parseServe(t, append(flags, more)...); err != nil {
			t.Errorf("%s: %v", more, err)
		}
	}
}

// TestSetMemberLocalAddr checks that the feature gate makes the advertised address the source
// address of peer connections.
func TestSetMemberLocalAddr(t *testing.T) {
	for _, c := range []struct{ urls, gates, want string }{
		{"http://10.1.2.3:2380", "SetMemberLocalAddr=true", "10.1.2.3:0"},
		{"http://127.0.0.1:2380,http://[fd00::7]:2380", "SetMemberLocalAddr=true", "[fd00::7]:0"},
		{"http://a.example:2380,http://127.0.0.1:2380", "SetMemberLocalAddr=true", "<nil>"},
		{"http://10.1.2.3:2380", "SetMemberLocalAddr=false", "<nil>"},
	} {
		cfg, err := parseAs(Etcd, "--initial-advertise-peer-urls="+c.urls,
			"--initial-cluster=default="+strings.ReplaceAll(c.urls, ",", ",default="),
			"--feature-gates="+c.gates, "--data-dir="+t.TempDir())
		if err != nil {
			t.Errorf("%+v: %v", c, err)
			continue
		}
		if got := fmt.Sprint(cfg.Server.PeerDialer.LocalAddr); got != c.want {
			t.Errorf("%+v: the source address is %s", c, got)
		}
	}
}

func TestRaisingALogLimitNeverLowersIt(t *testing.T) {
	const defaultEntries, defaultBytes = 5000, 64 << 20
	for entries, want := range map[int64]int64{
		100: 100 * entryBytes, 5000: 0, 5001: 0, 100_000: 0, 1 << 20: 256 << 20,
	} {
		if got := logBytes(entries, defaultEntries, defaultBytes); got != want {
			t.Errorf("%d entries: got %d bytes, want %d", entries, got, want)
		}
	}
}
