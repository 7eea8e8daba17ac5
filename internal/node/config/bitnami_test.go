package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestBitnamiVariablesWarn(t *testing.T) {
	for variable, want := range map[string]string{
		"ETCD_ROOT_PASSWORD=hunter2":    "open to every client",
		"ETCD_ROOT_PASSWORD_FILE=/p":    "KVORUM_INITIAL_ROOT_PASSWORD",
		"ETCD_START_FROM_SNAPSHOT=Yes":  "no snapshot is restored",
		"ETCD_DISASTER_RECOVERY=no":     "unrecognized",
		"ETCD_CFG_CLIENT_CERT_AUTH=yes": "set ETCD_CLIENT_CERT_AUTH",
	} {
		c, err := Load(Input{Dialect: Etcd, Environment: []string{variable}})
		if err != nil {
			t.Fatal(err)
		}
		got := fmt.Sprint(c.Notices)
		if !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: got %s, want %q", variable, got, want)
		}
	}
}
