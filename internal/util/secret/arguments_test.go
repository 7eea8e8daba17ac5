package secret

import (
	"strings"
	"testing"
)

// TestSecretsAreHidden checks that the arguments, which /debug/vars exposes without authentication,
// contain no passwords.
func TestSecretsAreHidden(t *testing.T) {
	args := []string{
		"kvorum", "serve", "--name", "a", "--join-user=root:x=y", "-join-user", "root:x",
		"--discovery-password", "x", "--join-user",
	}
	HideArguments(args)
	want := "kvorum serve --name a --join-user=(hidden) -join-user (hidden) --discovery-password " +
		"(hidden) --join-user"
	if got := strings.Join(args, " "); got != want {
		t.Errorf("%s\nwant %s", got, want)
	}
}

func TestSecretsInURLsAreHidden(t *testing.T) {
	for _, arg := range []string{
		"--archive=s3://id:hunter2@bucket/a", "s3://id:hunter2/x@bucket",
		"s3://bucket?endpoint=http://ann:hunter2@host:9000",
		"s3://bucket?endpoint=http%3A%2F%2Fann%3Ahunter2%40host",
		"s3://bucket?region=x&secret-access-key=hunter2", "--discovery-token=hunter2",
		"--initial-cluster-token=hunter2", "--discovery=https://a/hunter2", "s3://a?sig=hunter2",
	} {
		args := []string{"kvorum", arg}
		if HideArguments(args); strings.Contains(args[1], "hunter2") {
			t.Errorf("%s became %s", arg, args[1])
		}
	}
}

func FuzzHideArguments(f *testing.F) {
	f.Add("p@ss/word?token=a")
	f.Fuzz(func(t *testing.T, text string) {
		args := []string{"--password", text, "--token=" + text, "--a=s3://u:" + text + "@h", text}
		HideArguments(args)
		const want = "--password (hidden) --token=(hidden) --a=s3://(hidden)@h"
		if strings.Join(args[:4], " ") != want {
			t.Errorf("%q is not hidden: %q", text, args)
		}
	})
}
