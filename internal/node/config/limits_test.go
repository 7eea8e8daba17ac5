package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/node"
)

func TestSettingsThatCannotWork(t *testing.T) {
	const revisions = "--auto-compaction-mode=revision --auto-compaction-retention="
	expectStarts(t, []sources{
		{file: "remove-dead-after: 30", want: "30 has no unit, so it means 30ns"},
		{file: "corrupt-check-time: 3600000", want: "corrupt-check-time: 3600000 has no unit"},
		{args: "--corrupt-check-time=10us", want: "too short"},
		{args: "--remove-dead-after=-1s", want: "0s to disable"},
		{args: revisions + "1d", want: "expected a duration"},
		{args: "--quota-backend-bytes=8", want: "even by an empty database"},
		{args: "--max-request-bytes=10", want: "too small"},
		{args: "--bcrypt-cost=99", want: "at most 31"},
		{args: "--peer-auto-tls --self-signed-cert-validity=0", want: "(years)"},
		{args: "--etcd-version=3.5", want: "--etcd-version"},
		{args: "--etcd-version=2.3.8", want: "--etcd-version"},

		{file: "grpc-keepalive-interval: 0\nwatch-progress-notify-interval: 5000000000"},
		{file: "warning-apply-duration: 50000000\nbackend-batch-interval: 100"},
		{args: "--quota-backend-bytes=5120"},
		{args: "--warning-unary-request-duration=1us --quota-backend-bytes=-1"},
		{args: revisions + "10000"},
		{args: revisions + "0s"},
		{args: "--auto-compaction-retention=10000h --etcd-version=v3.7.5"},
	})
}

// TestImplausibleValuesOfEtcdStart checks the value that the member uses, and that it warns.
func TestImplausibleValuesOfEtcdStart(t *testing.T) {
	const retention = " --auto-compaction-retention="
	compaction := func(c *node.Config) any {
		return []any{c.Server.CompactionPeriod, c.Server.CompactionRevisions}
	}
	ping := func(c *node.Config) any { return c.GRPC.PingTimeout }
	progress := func(c *node.Config) any { return c.Server.WatchProgressInterval }
	noSync := func(c *node.Config) any { return c.Server.UnsafeNoSync }
	validity := func(c *node.Config) any { return c.PeerTLS.ValidYears }
	for _, c := range []struct {
		args, file    string
		got           func(*node.Config) any
		want, warning string
	}{
		{"--auto-compaction-mode=revision" + retention + "5m", "", compaction, "[0s 0]", "is off"},
		{retention + "-1h", "", compaction, "[0s 0]", "is off"},
		{retention + "10000", "", compaction, "[10000h0m0s 0]", "means hours"},
		{retention + "86400000", "", compaction, "[876000h0m0s 0]", "means hours"},
		{"--grpc-keepalive-timeout=10us", "", ping, "20s", "too short"},
		{"", "grpc-keepalive-timeout: 20000000", ping, "20s", "no unit"},
		{"", "watch-progress-notify-interval: 5", progress, "5ns", "no unit"},
		{"--unsafe-no-fsync", "", noSync, "true", "can lose acknowledged writes"},
		{"--peer-auto-tls --self-signed-cert-validity=3650", "", validity, "1000", "in years"},
	} {
		cfg, warnings, err := load(t, c.args, c.file)
		if err != nil {
			t.Errorf("%s%s: %v", c.args, c.file, err)
			continue
		}
		if got := fmt.Sprint(c.got(cfg)); got != c.want || !strings.Contains(warnings, c.warning) {
			t.Errorf("%s%s: got %s, want %s; warnings %s", c.args, c.file, got, c.want, warnings)
		}
	}
}
