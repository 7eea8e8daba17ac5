package flagcheck

import (
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/util/usage"
)

// Each calls check for every occurrence of a flag in args, which flags must already have parsed,
// and returns the first error. It changes no flag.
func Each(flags *pflag.FlagSet, args []string, check func(*pflag.Flag, string) error) error {
	again := pflag.NewFlagSet("", pflag.ContinueOnError) // parsing replaces the set's arguments
	again.Usage = func() {}
	again.SetNormalizeFunc(flags.GetNormalizeFunc())
	again.AddFlagSet(flags)
	return again.ParseAll(args, check)
}

// NotEmpty returns a usage error for an empty value. Such a value usually comes from an unset
// variable, and would silently select the flag's default: no lease, no user, another cluster.
func NotEmpty(flag *pflag.Flag, value string) error {
	if value == "" {
		return usage.Errorf("--%s is empty: specify a value, or omit the flag", flag.Name)
	}
	return nil
}

// CommandAfterDash returns an error if the parsed line ends with "--", as it does if the variable
// with the command is unset.
func CommandAfterDash(set *pflag.FlagSet) error {
	if set.ArgsLenAtDash() != set.NArg() {
		return nil
	}
	return usage.Errorf("COMMAND is missing after --: specify the program to run, or omit --")
}
