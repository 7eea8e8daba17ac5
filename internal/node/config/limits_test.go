package config

import "testing"

func TestSettingsThatCannotWork(t *testing.T) {
	const revisions = "--auto-compaction-mode=revision --auto-compaction-retention="
	expectStarts(t, []sources{
		{file: "grpc-keepalive-interval: 30", want: "30 has no unit, so it means 30ns"},
		{file: "corrupt-check-time: 3600000", want: "corrupt-check-time: 3600000 has no unit"},
		{file: "warning-apply-duration: 100", want: "no unit"},
		{args: "--grpc-keepalive-timeout=10us", want: "too short"},
		{args: "--remove-dead-after=-1s", want: "0s to disable"},
		{args: revisions + "1h", want: "set the mode to periodic"},
		{args: "--auto-compaction-retention=10000", want: "means hours"},
		{args: "--quota-backend-bytes=8", want: "even by an empty database"},
		{args: "--max-request-bytes=10", want: "too small"},
		{args: "--bcrypt-cost=99", want: "at most 31"},
		{
			args: "--peer-auto-tls --listen-peer-urls=https://h:1 --self-signed-cert-validity=3650",
			want: "(years)",
		},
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
