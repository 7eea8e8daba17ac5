package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/util/secret"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// This file handles the variables of Bitnami's etcd image, for operators who change only the image.
// The scripts in deploy/bitnami translate these variables, and do not pass them on.

const (
	bitnamiPassword     = "ETCD_ROOT_PASSWORD"
	bitnamiPasswordFile = "ETCD_ROOT_PASSWORD_FILE"
	bitnamiAllowsNone   = "ALLOW_NONE_AUTHENTICATION"
	// bitnamiFlagPrefix is followed by the name of a flag.
	bitnamiFlagPrefix = "ETCD_CFG_"
)

// bitnamiRestores are the variables that request a snapshot in place of an empty cluster.
var bitnamiRestores = []string{"ETCD_START_FROM_SNAPSHOT", "ETCD_DISASTER_RECOVERY"}

// readBitnamiPassword calls set if Bitnami's variables have a value for --initial-root-password.
func (s *settings) readBitnamiPassword(
	in Input, set func(variable, name, text string) error,
) error {
	const flag = "initial-root-password"
	variable, password := bitnamiPassword, lookUp(in.Environment, bitnamiPassword)
	path := lookUp(in.Environment, bitnamiPasswordFile)
	if tlsconfig.IsPipe(path) { // Reload would wait for it
		return fmt.Errorf("%s is a pipe: specify a regular file", bitnamiPasswordFile)
	}
	if path != "" {
		data, err := in.ReadFile(path)
		if err != nil {
			return fmt.Errorf("%s: %w", bitnamiPasswordFile, err)
		}
		variable, password = bitnamiPasswordFile, secret.FromText(data)
	}
	if password != "" {
		return set(variable, flag, password)
	}
	switch allowsNone := lookUp(in.Environment, bitnamiAllowsNone); {
	case path != "":
		s.noteEmpty(flag, bitnamiPasswordFile)
	case !isOff(allowsNone): // compose files combine this with an empty password
	case slices.Contains(in.Environment, bitnamiPassword+"="):
		s.noteEmpty(flag, bitnamiPassword)
	case slices.Contains(in.Environment, bitnamiPasswordFile+"="):
		s.noteEmpty(flag, bitnamiPasswordFile)
	case allowsNone != "":
		s.noteEmpty(flag, bitnamiAllowsNone)
	}
	return nil
}

// ignoreBitnamiFlag handles a variable that starts with bitnamiFlagPrefix.
func (s *settings) ignoreBitnamiFlag(variable, text string) {
	name := flagOfVariable(strings.TrimPrefix(variable, bitnamiFlagPrefix))
	name = cmp.Or(blocks["client-transport-security"][strings.TrimPrefix(name, "client-")], name)
	s.ignoreUnknownVariable(variable, intendedFlag("", name), text)
}

// checkBitnamiRestore returns the value of node.Entry.BootstrapErr.
func (c *Config) checkBitnamiRestore() error {
	for _, variable := range bitnamiRestores {
		if !isOff(lookUp(c.input.Environment, variable)) && c.Text("initial-snapshot") == "" {
			return usage.Errorf("%s requests a restore, but this member would bootstrap an empty "+
				"cluster: use the image kvorum/bitnami-etcd, set KVORUM_INITIAL_SNAPSHOT to the "+
				"snapshot file, or unset %[1]s", variable)
		}
	}
	return nil
}
