package netutil

import "testing"

func TestHintBrackets(t *testing.T) {
	for text, want := range map[string]string{
		"::1:2379":                  "[::1]:2379",
		"http://::1:2379":           "http://[::1]:2379",
		"https://2001:db8::5:2380/": "https://[2001:db8::5]:2380",
		"fe80::1%eth0:2379":         "[fe80::1%eth0]:2379",
		"::1":                       "[::1]:PORT",
		"2001:db8::abcd":            "[2001:db8::abcd]:PORT",
		"[::1]:2379":                "",
		"[::1]":                     "",
		"localhost:2379":            "",
		"http://10.0.0.1:2379":      "",
		"a:b:c":                     "",
		"":                          "",
	} {
		if got := bracketed(text); got != want {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
		if got := AddressHint(text); (got != "") != (want != "") {
			t.Errorf("%q: hint %q", text, got)
		}
	}
}

func TestBracketsAroundAnIPv4AddressAreNamed(t *testing.T) {
	if got := AddressHint("https://[10.0.0.1]:2379"); got != ": only an IPv6 address may be in brackets" {
		t.Errorf("hint %q", got)
	}
}
