package secret

import (
	"slices"
	"strings"
	"testing"
)

func TestSpellingsOfDirectives(t *testing.T) {
	for want, lines := range map[string][]string{
		"encrypted only": {
			EncryptedOnly, EncryptedOnly + " (since May)", "#kvorum:encrypted-only ",
			"  ## Kvorum : Encrypted_Only", "#\u00a0kvorum encrypted only",
			"# kvorum: encrypt-only",
		},
		"retired": {
			DecryptsOnly, DecryptsOnly + " (leaked in January)", "#kvorum: next-key-decrypts-only",
			"\t## Kvorum : next key decrypt only", "# kvorum: next\u2013key\u2013decrypts\u2013only",
			DecryptsOnly + "\n\n# a remark",
		},
		"error": {
			"# kvorom: encrypted-only", "# kvorum encypted-only", "# kvorum: only-encrypted",
			"# kvorom: next-key-decrypts-only", "# kvorum: next-key-decripts-only",
			"# next-key-decrypts-only", "# kvorum: next-key-only-decrypts",
			"# a remark\r" + DecryptsOnly,
		},
		"comment": {
			"# kvorum: production key", "# kvorum: encryption-key", "# kvorum: prod-only",
			"# kvorum: decrypt-only", "# kvorum: encrypted only with this key", "# encrypted only",
			"# kvorum: next key rotation in May",
		},
	} {
		for _, line := range lines {
			f, err := ParseKeyFile("\ufeff\tNEW \r\n" + line + "\r\nOLD\r\n")
			got := "comment"
			switch {
			case err != nil:
				got = "error"
			case f.RejectsPlain:
				got = "encrypted only"
			case slices.Equal(f.Active, []string{"NEW"}):
				got = "retired"
			}
			if got != want || (err == nil && !slices.Equal(f.Keys, []string{"NEW", "OLD"})) {
				t.Errorf("%q: got %+v and %v, want: %s", line, f, err, want)
			}
			if strings.Contains(f.Text, "\n"+DecryptsOnly+"\n") != (want == "retired") {
				t.Errorf("%q: release 0.6.0 would misread %q", line, f.Text)
			}
		}
	}
}

func TestDirectiveBelowTheLastKey(t *testing.T) {
	if _, err := ParseKeyFile("NEW\nOLD\n" + DecryptsOnly + "\n"); err == nil {
		t.Error("the key above the directive stays active without an error")
	}
	if _, err := ParseKeyFile("NEW\n" + DecryptsOnly + "\n"); err != nil {
		t.Error("after the retired key was deleted:", err)
	}
}

// FuzzParse checks that no other line disables a directive.
func FuzzParse(f *testing.F) {
	f.Add("\ufeff# comment\r", " KEY")
	f.Fuzz(func(t *testing.T, before, after string) {
		file, err := ParseKeyFile(before + "\n" + EncryptedOnly + "\n" + DecryptsOnly + "\nRETIRED\n" + after)
		if err == nil && (!file.RejectsPlain || len(file.Active) == len(file.Keys)) {
			t.Errorf("a directive was ignored: %+v", file)
		}
	})
}
