package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestMemoryBudget(t *testing.T) {
	for _, c := range []struct{ args, file, want string }{
		{want: "0"},
		{args: "--memory-budget=128MiB", want: "134217728"},
		{args: "--memory-budget=off", want: "-1"},
		{file: "memory-budget: 1.5Gi", want: "1610612736"},
		{file: "memory-budget: 134217728", want: "134217728"},
		{file: "memory-budget: off", want: "-1"},
		{args: "--memory-budget=128", want: "128B is too small: expected at least 64MiB"},
		{args: "--memory-budget=lots", want: "expected a size such as 512MiB"},
		{args: "--memory-budget=64M --max-request-bytes=4194304", want: "at least 128MiB"},
	} {
		in := Input{Dialect: Serve, Arguments: strings.Fields(c.args)}
		if c.file != "" {
			in.Arguments = []string{"--config-file=kvorum.yml"}
			in.ReadFile = func(string) ([]byte, error) { return []byte(c.file), nil }
		}
		flags, err := Load(in)
		if err == nil {
			_, err = NodeConfig(flags)
		}
		if err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		} else if err == nil && fmt.Sprint(flags.MemoryBudget()) != c.want {
			t.Errorf("%+v: got %d", c, flags.MemoryBudget())
		}
	}
}
