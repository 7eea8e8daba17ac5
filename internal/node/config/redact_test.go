package config

import (
	"fmt"
	"strings"
	"testing"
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
