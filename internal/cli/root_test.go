package cli

import (
	"strings"
	"testing"
)

func TestCommandsAreListedByName(t *testing.T) {
	for _, c := range Kvorum.Commands {
		if got := c.New().Name(); got != c.Name {
			t.Errorf("the command %s is listed as %s", got, c.Name)
		}
	}
}

func TestOnlyTheNeededCommandIsBuilt(t *testing.T) {
	const described = "up init serve etcd status get put del txn watch lease lock elect " +
		"member leader cluster snapshot archive restore recover migrate check"
	all := len(Kvorum.Root().Commands())
	for want, lines := range map[int][]string{
		1: {
			"get k", "lock l -- get", "member", "member list -o json", "completion bash",
			"get --help",
		},
		len(strings.Fields(described)): {"", "--help"},
		all: {
			"gte k", "help get", "--endpoints a get k", "snapshot inspect f",
		},
	} {
		for _, line := range lines {
			if got := len(Kvorum.RootFor(strings.Fields(line)).Commands()); got != want {
				t.Errorf("%q builds %d commands, want %d", line, got, want)
			}
		}
	}
}
