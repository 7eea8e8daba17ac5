package config

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestBitnamiPassword(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, content := range map[string]string{
		"secret": "hunter2\n", "windows": "\ufeffhunter2\r\n", "empty": "", "f": "{}",
	} {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for env, want := range map[string]string{
		"ETCD_ROOT_PASSWORD=hunter2":                                "hunter2",
		"ETCD_ROOT_PASSWORD=hunter2 ETCD_CONFIG_FILE=f":             "hunter2",
		"ETCD_ROOT_PASSWORD=x ETCD_ROOT_PASSWORD_FILE=secret":       "hunter2",
		"ETCD_ROOT_PASSWORD=x KVORUM_INITIAL_ROOT_PASSWORD=hunter2": "hunter2",
		"ETCD_ROOT_PASSWORD= ALLOW_NONE_AUTHENTICATION=yes":         "",
		"ETCD_ROOT_PASSWORD=":                                       "error",
		"ETCD_ROOT_PASSWORD_FILE=windows":                           "hunter2",
		"ETCD_ROOT_PASSWORD_FILE= ETCD_ROOT_PASSWORD=hunter2":       "hunter2",
		"ETCD_ROOT_PASSWORD_FILE= ALLOW_NONE_AUTHENTICATION=yes":    "",
		"ETCD_ROOT_PASSWORD_FILE=":                                  "error",
		"ALLOW_NONE_AUTHENTICATION=no":                              "error",
		"ETCD_ROOT_PASSWORD_FILE=empty":                             "error",
		"ETCD_ROOT_PASSWORD_FILE=missing":                           "error",
	} {
		got := "error"
		if flags, err := Load(Input{Dialect: Etcd, Environment: strings.Fields(env)}); err == nil {
			if cfg, err := NodeConfig(flags); err == nil {
				got = cfg.RootPassword
			}
			if log := fmt.Sprint(flags.Notices, flags.Redacted()); strings.Contains(log, "hunter2") {
				t.Errorf("%s: the password is logged: %s", env, log)
			}
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", env, got, want)
		}
	}
}

func TestBitnamiRestorePreventsAnEmptyCluster(t *testing.T) {
	for env, want := range map[string]bool{
		"ETCD_START_FROM_SNAPSHOT=Yes":                            true,
		"ETCD_DISASTER_RECOVERY=1":                                true,
		"ETCD_START_FROM_SNAPSHOT=no ETCD_DISASTER_RECOVERY=":     false,
		"ETCD_START_FROM_SNAPSHOT=yes KVORUM_INITIAL_SNAPSHOT=db": false,
	} {
		cfg, err := sources{env: env}.load(t)
		if err != nil || (cfg.Entry.BootstrapErr != nil) != want {
			t.Errorf("%s: got %+v, %v", env, cfg, err)
		}
	}
}
