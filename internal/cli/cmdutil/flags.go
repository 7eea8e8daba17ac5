package cmdutil

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// alternativePrefix and the name of a flag form the key of the annotation with its alternative.
const alternativePrefix = "instead-of-"

// InsteadOfFlag sets the hint for a flag that cmd lacks, but that etcdctl has or that users
// commonly try.
func InsteadOfFlag(cmd *cobra.Command, name, hint string) {
	annotate(cmd, alternativePrefix+name, hint)
}

// SuggestFlag converts a flag parsing error into a one-line usage error, and suggests the most
// similar flag for an unknown one, unless explain is set and returns a hint for its name.
func SuggestFlag(cmd *cobra.Command, err error, explain func(name string) string) error {
	if invalid := (*pflag.InvalidValueError)(nil); errors.As(err, &invalid) {
		return usage.Errorf("invalid value %q for --%s: %s (see %s --help)",
			invalid.GetValue(), invalid.GetFlag().Name, expectedValue(invalid), cmd.CommandPath())
	}
	if words := cmd.Flags().Args(); cmd.HasSubCommands() && len(words) > 0 {
		if err := cmd.ValidateArgs(words); err != nil {
			return err // the subcommand is wrong, and the flag may be valid for the intended one
		}
	}
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return usage.Errorf("%w (see %s --help)", err, cmd.CommandPath())
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	name := unknown.GetSpecifiedName()
	if short := unknown.GetSpecifiedShortnames(); short != "" {
		// This may be a long flag with one dash, such as -endpoints, which etcd and Go's flag
		// package accept.
		long, _, _ := strings.Cut(short, "=")
		if short[0] >= '0' && short[0] <= '9' {
			return usage.Errorf("unknown flag -%s: put -- before arguments that start with a "+
				"dash, for example: %s ... -- -%[1]s", short, cmd.CommandPath())
		}
		hint := ""
		if slices.Contains(names, long) {
			name, hint = long, ", did you mean --"+long+"?"
		} else if alternative := cmd.Annotations[alternativePrefix+name]; alternative != "" {
			hint = ": " + progname.Adapt(alternative)
		} else if other := synonym(name, names); other != "" {
			hint = ", did you mean --" + other + "?"
		}
		return usage.Errorf("unknown flag -%s%s%s (see %s --help)", name, hint,
			childFlagHint(cmd), cmd.CommandPath())
	}
	if alternative := cmd.Annotations[alternativePrefix+name]; alternative != "" {
		return usage.Errorf("unknown flag --%s: %s (see %s --help)", name,
			progname.Adapt(alternative),
			cmd.CommandPath())
	}
	if name == "cluster" && slices.Contains(names, "endpoints") {
		return usage.Errorf("unknown flag --cluster: %s (see %s --help)", clusterHint(cmd),
			cmd.CommandPath())
	}
	if explain != nil && explain(name) != "" {
		return usage.Errorf("unknown flag --%s: %s (see %s --help)", name, explain(name),
			cmd.CommandPath())
	}
	return usage.Errorf("unknown flag --%s%s%s (see %s --help)", name,
		DidYouMean(name, names, "--", max(2, len(name)/2)), childFlagHint(cmd), cmd.CommandPath())
}

// clusterHint explains how a client command without --cluster selects a logical cluster.
func clusterHint(cmd *cobra.Command) string {
	if cmd.HasParent() && cmd.Parent().Name() == "cluster" {
		return "the usage is " + cmd.UseLine()
	}
	return progname.Adapt("to use a logical cluster, set --endpoints to its address, which "+
		"\"kvorum cluster status NAME\" shows") + childFlagHint(cmd)
}

// childFlagHint explains how to pass a flag to the child command, if cmd runs one.
func childFlagHint(cmd *cobra.Command) string {
	if !strings.Contains(cmd.Use, "COMMAND [ARGUMENT...]") {
		return ""
	}
	return "; to pass a flag to COMMAND, put -- before COMMAND"
}

// expectedValue describes the values that are valid for the flag in a parsing error.
func expectedValue(invalid *pflag.InvalidValueError) string {
	if errors.Is(invalid, strconv.ErrRange) {
		return "the number is out of range"
	}
	if _, ok := invalid.GetFlag().Value.(interface{ ExplainsErrors() }); ok {
		return errors.Unwrap(invalid).Error()
	}
	switch kind := invalid.GetFlag().Value.Type(); kind {
	case "duration":
		if _, err := strconv.ParseFloat(invalid.GetValue(), 64); err == nil {
			return "missing unit; use for example " + invalid.GetValue() + "s"
		}
		return "expected a duration with a unit, such as 10s or 5m"
	case "int", "int8", "int16", "int32", "int64":
		return "expected an integer"
	case "uint", "uint8", "uint16", "uint32", "uint64":
		return "expected a non-negative integer"
	case "float32", "float64":
		return "expected a number"
	case "bool":
		return "expected true or false"
	}
	return errors.Unwrap(invalid).Error()
}
