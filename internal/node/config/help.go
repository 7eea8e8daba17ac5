package config

import (
	"fmt"
	"strings"
)

// Help returns the help text for all flags, or for the common ones only, grouped as in etcd.
func Help(common bool) string {
	var b strings.Builder
	for _, group := range Groups {
		head := false
		for i := range table {
			f := &table[i]
			if f.Group != group || common && !f.Common {
				continue
			}
			if !head {
				fmt.Fprintf(&b, "\n%s:\n", group)
				head = true
			}
			fmt.Fprintf(&b, "  --%s%s\n    %s.\n", f.Name, f.shownDefault(), f.explanation())
			if f.Kind == Gates {
				fmt.Fprintf(&b, "    Features:\n      %s\n", strings.Join(GateNames(), "\n      "))
			}
		}
	}
	return b.String()
}

func (f *Flag) shownDefault() string {
	if f.Group == Program {
		return ""
	}
	return " '" + f.Default + "'"
}

// explanation returns the help text, followed by the reason if the flag is ignored.
func (f *Flag) explanation() string {
	if f.NoEffect != "" {
		return f.Help + ". Accepted but ignored: " + f.NoEffect
	}
	return f.Help
}
