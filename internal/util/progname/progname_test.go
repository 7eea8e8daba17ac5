package progname

import "testing"

func TestAdapt(t *testing.T) {
	defer Set(current)
	Set(Executable{"ctl", func(command, next string) bool {
		return command == "get" || command == "snapshot" && next != "restore"
	}})
	for got, want := range map[string]string{
		Adapt(`kvorum: run "kvorum get" (kvorum get)`): `ctl: run "ctl get" (ctl get)`,
		Adapt("a | kvorum\nsnapshot save"):             "a | ctl\nsnapshot save",
		Sprintf("run kvorum get %s", "kvorum get"):     "run ctl get kvorum get",
		AdaptLine("kvorum get 'a kvorum get'"):         "ctl get 'a kvorum get'",
		AdaptRemedy(`kvorum get: run "kvorum get b"`):  `kvorum get: run "ctl get b"`,
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	for _, text := range []string{
		"kvorum serve", "kvorum snapshot restore", "kubectl kvorum get", "/var/lib/kvorum get",
		"kvorumkvorum get", "kvorum getter", "kvorum", "# kvorum: x",
	} {
		if got := Adapt(text); got != text {
			t.Errorf("%q became %q", text, got)
		}
	}
}
