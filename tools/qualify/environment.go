package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
)

var (
	// expansion matches the use of a variable in the Makefile.
	expansion = regexp.MustCompile(`\$\((?:value )?(\w+)\)`)
	// unexpanded are the variables that make and tools/fuzz.sh read from the environment.
	unexpanded = []string{"FUZZ", "MAKEFLAGS", "MAKEOVERRIDES", "MFLAGS"}
	// locations are the Makefile's variables that name a program or a cache, and select no tests.
	locations = []string{"GO", "HOME", "KUBE", "XDG_CACHE_HOME"}
)

// stepEnvironment returns the environment without the Makefile's variables. The record has only a
// step's command, so a variable such as RUNS would narrow the step without a trace.
func (c checkout) stepEnvironment() ([]string, error) {
	names, err := c.git("ls-files", "Makefile", "*.mk")
	if err != nil {
		return nil, err
	}
	variables := slices.Clone(unexpanded)
	for _, name := range names {
		makefile, err := os.ReadFile(c.path(name))
		if err != nil {
			return nil, err
		}
		for _, match := range expansion.FindAllStringSubmatch(string(makefile), -1) {
			variables = append(variables, match[1])
		}
	}
	return slices.DeleteFunc(os.Environ(), func(setting string) bool {
		name, _, _ := strings.Cut(setting, "=")
		return slices.Contains(variables, name) && !slices.Contains(locations, name)
	}), nil
}
