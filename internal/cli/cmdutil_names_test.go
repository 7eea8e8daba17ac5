package cli_test

import (
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/cli"
)

func TestCommandLine(t *testing.T) {
	for _, c := range [][2]string{
		{"kvorum serve --x", "serve --x"}, {"/usr/bin/etcd --x", "etcd --x"}, {"etcd", "etcd"},
		{"etcd.exe --x", "etcd --x"}, {"etcdctl get", "get"}, {"raftadmin x", "raftadmin x"},
	} {
		if got := strings.Join(cli.Kvorum.CommandLine(strings.Fields(c[0])), " "); got != c[1] {
			t.Errorf("%s: %s, want %s", c[0], got, c[1])
		}
	}
}
