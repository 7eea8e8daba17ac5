package config

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/util/secret"
)

func TestRedacted(t *testing.T) {
	for _, setting := range []string{
		"join-user=root:hunter2", "discovery-password=hunter2", "auth-token=jwt,priv-key=hunter2",
		"archive=s3://id:a@hunter2@bucket/x", "archive=s3://bucket?sig=a@hunter2",
		"witness=s3://id:hunter2?x@bucket", "witness=s3://bucket?a=b&sig=hunter2",
		"archive-key=hunter2",
	} {
		name, text, _ := strings.Cut(setting, "=")
		c := Config{values: map[string]value{
			name: {text, fromEnvironment}, "name": {"a", fromFile}, "zone": {},
		}}
		if got := c.Redacted(); strings.Contains(fmt.Sprint(got), "hunter2") || len(got) != 2 ||
			got["name"] != "a" {
			t.Errorf("%s: %v", setting, got)
		}
	}
}

func TestInvalidSecretsAreRejected(t *testing.T) {
	const flag, variable = "initial-root-password", "KVORUM_INITIAL_ROOT_PASSWORD"
	for _, c := range []struct {
		args, env, file string
		valid           bool
	}{
		{args: "--" + flag + "="}, {args: "--" + flag + "=", file: "name: a"},
		{args: "--" + flag + "=-"}, {env: variable + "=" + strings.Repeat("x", 73)},
		{env: variable + "="}, {env: variable + "=", file: "name: a"},
		{file: flag + ": !Xy7"}, {file: flag + ": &Xy7"}, {file: flag + ": #Xy7"},
		{file: "archive: ./backup\narchive-key:"},
		{valid: true}, {valid: true, file: flag + `: "!Xy7"`, env: variable + "="},
		{valid: true, file: flag + ":", env: variable + "=x"},
		{valid: true, env: "KVORUM_ARCHIVE_KEY= KVORUM_JOIN_USER= ETCD_INITIAL_ROOT_PASSWORD="},
	} {
		if c.file != "" {
			c.args += " --config-file=f"
		}
		flags, err := Load(Input{
			Arguments: strings.Fields(c.args), Environment: strings.Fields(c.env),
			ReadFile: func(string) ([]byte, error) { return []byte(c.file), nil },
		})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := NodeConfig(flags); (err == nil) != c.valid {
			t.Errorf("%+v: got %v", c, err)
		}
		if _, err := CommandConfig(flags); err != nil {
			t.Errorf("%+v, for a command: got %v", c, err)
		}
		archives := flags.Given("archive")
		if err := flags.CheckSecretsOfRestore(false, archives); (err == nil) != c.valid {
			t.Errorf("%+v, for a restore of an open store: got %v", c, err)
		}
		if err := flags.CheckSecretsOfRestore(true, false); err != nil {
			t.Errorf("%+v, for a restore that needs no secret: got %v", c, err)
		}
	}
}

// A member that has data keeps serving with an empty key, but its archive accepts no object.
func TestEmptyArchiveKeyWithDataWritesNoBackup(t *testing.T) {
	dir := t.TempDir()
	flags, err := Load(Input{Arguments: []string{"--archive=" + dir, "--archive-key="}})
	if err != nil {
		t.Fatal(err)
	}
	withData := builder{Config: new(node.Config), flags: flags, started: true}
	withData.Server.DataDir = "data"
	if err := cmp.Or(withData.addArchive(), withData.addSecrets()); err != nil {
		t.Fatal(err)
	}
	err = withData.Server.Archive.Store.Create(t.Context(), "object", nil)
	if !errors.Is(err, secret.ErrEmpty) {
		t.Errorf("got %v", err)
	}
}
