package config

import "strings"

// warnOfBitnami warns, and returns true, if a variable asks Bitnami's etcd image for protection or
// for a restore. The scripts in deploy/bitnami translate these variables, and do not pass them on.
func (s *settings) warnOfBitnami(variable, text string) bool {
	on := text == "1" || strings.EqualFold(text, "yes") || strings.EqualFold(text, "true")
	var effect, instead string
	switch {
	case variable == "ETCD_ROOT_PASSWORD", variable == "ETCD_ROOT_PASSWORD_FILE":
		effect = "it does not enable authentication, so a new cluster is open to every client"
		instead = "KVORUM_INITIAL_ROOT_PASSWORD"
	case on && (variable == "ETCD_START_FROM_SNAPSHOT" || variable == "ETCD_DISASTER_RECOVERY"):
		effect, instead = "no snapshot is restored", "KVORUM_INITIAL_SNAPSHOT"
	case strings.HasPrefix(variable, "ETCD_CFG_"):
		effect, instead = "the setting is not applied", strings.Replace(variable, "_CFG", "", 1)
	default:
		return false
	}
	s.warn("ignoring a variable of Bitnami's etcd image; "+effect, "environment-variable", variable,
		"remedy", "set "+instead+", or use the image kvorum/bitnami-etcd with its entry point")
	return true
}
